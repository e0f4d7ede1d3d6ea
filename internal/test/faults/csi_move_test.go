package faults

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
)

// TestVolumeFollows moves a single writer between three machines in every way. The data follows, and there are never
// two writers.
func TestVolumeFollows(t *testing.T) {
	tier.Accept(t, tier.Root)
	testVolumeFollows(t, false)
}

func TestVolumeFollowsPostgres(t *testing.T) {
	tier.Rotating(t, tier.Root, "postgresql")
	testVolumeFollows(t, true)
}

func testVolumeFollows(t *testing.T, withPostgres bool) {
	t.Parallel()
	s := newCSISite(t, 3)
	if withPostgres {
		s.store = postgres(t)
	}
	job := s.writer()
	g := job.TaskGroups[0]
	if withPostgres {
		g.Tasks[0].Resources.MemoryMB = 512
		g.Tasks[0].KillTimeout = 5 * time.Second
	}
	g.Disconnect = model.NewDisconnectStrategy()
	g.Disconnect.StopOnClientAfter = 3 * time.Second
	s.server.Register(job)
	on := s.awaitRows()
	on = s.drain(on)
	on = s.lose(on, "is powered off", on.PowerOff, func(a *Agent) { a.Start() })
	on = s.lose(on, "is cut off", func() { s.Cut(on) }, s.Heal)

	s.server.Stop("writer")
	s.awaitNothingOn(on)
	g.Disconnect = nil
	s.server.Register(job)
	s.detachByHand(s.awaitRows())
	s.finish()
}

func (s *csiSite) drain(a *Agent) (next *Agent) {
	start := time.Now()
	s.server.succeeds("node", "drain", "-enable", "-yes", "-detach", a.Name)
	next = s.awaitRows(a)
	s.t.Logf("%s is drained: the next row is written on %s after %v", a.Name, next.Name, time.Since(start).Round(time.Millisecond))
	// The plugin's own records are only empty if it has outlived the writer.
	s.awaitNothingOn(a)
	s.Await("the drain has stopped the plugin too", Patience, func() error {
		p, _, err := s.server.API.CSI().Plugin(short(), "strict", nil)
		if err == nil && p.NodesHealthy == len(s.clients) {
			err = fmt.Errorf("it runs on %d nodes", p.NodesHealthy)
		}
		return err
	})
	s.server.succeeds("node", "drain", "-disable", "-yes", a.Name)
	s.awaitPlugins()
	return s.awaitRows()
}

// lose takes the machine of a fenced writer away, and brings it back once another machine writes.
func (s *csiSite) lose(a *Agent, how string, away func(), back func(*Agent)) (next *Agent) {
	s.write("san/down/"+a.Name, "")
	start := time.Now()
	away()
	next = s.awaitRows(a)
	s.t.Logf("%s %s: the next row is written on %s after %v", a.Name, how, next.Name, time.Since(start).Round(time.Millisecond))
	back(a)
	s.awaitReturn(a)
	return s.awaitRows()
}

// awaitReturn waits until a machine that was down has cleaned up.
func (s *csiSite) awaitReturn(a *Agent) {
	s.t.Helper()
	s.Await(a.Name+" is back", Patience, func() error { return s.server.Nodes(len(s.clients)) })
	s.awaitNothingOn(a)
	s.awaitPlugins()
	s.remove("san/down/" + a.Name)
}

// detachByHand powers off the machine of a writer without a fence. The volume stays there until an operator says so.
func (s *csiSite) detachByHand(a *Agent) {
	a.PowerOff() // the plugin is not told, so a detachment is a violation
	rows := len(s.lines("journal"))
	advice := "the node is down, but its tasks may still use the volume; if the machine is off, run: steppe volume detach 'data' " + a.Name
	s.awaitEvent("writer", advice)
	if status := s.server.succeeds("volume", "status", "data"); !strings.Contains(status, advice) {
		s.t.Errorf("volume status does not say what to do:\n%s", status)
	}
	if late := s.lines("journal")[rows:]; len(late) > 0 {
		s.t.Errorf("a writer has started without the fence: %q", late)
	}
	s.write("san/down/"+a.Name, "")
	s.server.succeeds("volume", "detach", "data", a.Name)
	s.awaitRows(a)
	a.Start()
	s.awaitReturn(a)
}

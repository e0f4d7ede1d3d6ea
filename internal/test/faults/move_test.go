package faults

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
)

// slowStore does not close while the site has the file "gate", which holds a move in its last phase.
var slowStore = store{functions: fileStore.functions + `
close() { while [ -e "$(dirname "$JOURNAL")/gate" ]; do sleep 0.05; done; }
`}

// moveSite has three servers and three clients, and a writer on the host volumes "data" and "extra".
type moveSite struct {
	*writerSite
	servers []*Agent
}

func newMoveSite(t testing.TB, rows store) *moveSite {
	site, servers, clients := cluster(t)
	s := &moveSite{&writerSite{Site: site, t: t, server: servers[0], clients: clients, store: rows}, servers}
	s.openJournal()
	t.Cleanup(func() {
		if t.Failed() {
			status, _ := s.server.CLI("volume", "status", "data")
			t.Logf("%s\n%s", status, s.events("writer"))
		}
	})
	return s
}

// job returns the writer, with the settings of data for its first volume.
func (s *moveSite) job(data model.VolumeRequest) *model.Job {
	job := s.writer()
	g := job.TaskGroups[0]
	data.Name, data.Source, data.Create, data.AccessMode = "v", "data", true, model.AccessSingleWriter
	g.Volumes = map[string]*model.VolumeRequest{"v": &data, "extra": {Name: "extra", Source: "extra", Create: true}}
	g.Tasks[0].KillTimeout = 20 * time.Second
	g.Tasks[0].KillSignal = "SIGTERM"
	return job
}

func (s *moveSite) volume(name string) (found *model.HostVolume) {
	s.t.Helper()
	s.Await("volume "+name+" can be read", Patience, func() error {
		all, _, err := s.server.API.Volumes().List(short(), nil)
		i := slices.IndexFunc(all, func(v *model.HostVolume) bool { return v.Name == name })
		if i < 0 {
			return fmt.Errorf("it is not listed: %v", err)
		}
		found = all[i]
		return nil
	})
	return found
}

func (s *moveSite) awaitVolume(what string, is func(*model.HostVolume) bool) (v *model.HostVolume) {
	s.t.Helper()
	s.Await("the volume "+what, 4*Patience, func() error {
		if v = s.volume("data"); !is(v) {
			return fmt.Errorf("it is on %s with the move %+v and the standby %+v", v.NodeName, v.Move, v.Standby)
		}
		return nil
	})
	return v
}

func (s *moveSite) awaitPhase(phase string) *model.HostVolume {
	s.t.Helper()
	return s.awaitVolume("is "+phase, func(v *model.HostVolume) bool { return v.Move != nil && v.Move.Phase == phase })
}

func (s *moveSite) other(than ...*Agent) *Agent {
	return s.clients[slices.IndexFunc(s.clients, func(a *Agent) bool { return !slices.Contains(than, a) })]
}

func (s *moveSite) client(name string) *Agent {
	return s.clients[slices.IndexFunc(s.clients, func(a *Agent) bool { return a.Name == name })]
}

// instance returns the ID of the allocation that wrote last.
func (s *moveSite) instance() string {
	lines := s.lines("journal")
	return strings.Fields(lines[len(lines)-1])[2]
}

// awaitSetAside waits until a machine no longer has the volume's data in its place, but still has it.
func (s *moveSite) awaitSetAside(a *Agent) {
	s.t.Helper()
	home := filepath.Join(a.DataDir, "host_volumes", s.volume("data").ID)
	s.Await(a.Name+" has set its data aside", Patience, func() error {
		aside, _ := filepath.Glob(home + "/set-aside/*/*")
		if _, err := os.Stat(home + "/data"); err == nil || len(aside) == 0 {
			return fmt.Errorf("data: %v, set aside: %v", err, aside)
		}
		return nil
	})
}

func (s *moveSite) says(words string, args ...string) {
	s.t.Helper()
	if out, err := s.server.CLI(args...); !strings.Contains(out, words) {
		s.t.Fatalf("steppe %s: %v, want %q in: %s", strings.Join(args, " "), err, words, out)
	}
}

// kill kills an agent and starts it again. The CLI goes on through a server that is up.
func (s *moveSite) kill(a *Agent, meanwhile func()) {
	if a == s.server {
		s.server = s.servers[(slices.Index(s.servers, a)+1)%len(s.servers)]
	}
	a.Signal(syscall.SIGKILL)
	meanwhile()
	a.Start()
}

// TestMove moves a writer's volumes by command and by a drain, and kills each agent that takes part while the writer
// is stopping. Every acknowledged row arrives.
func TestMove(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	s := newMoveSite(t, slowStore)
	s.server.Register(s.job(model.VolumeRequest{}))
	from := s.awaitRows()
	to := s.other(from)
	s.says("The services are back.", "volume", "move", "data", to.Name)
	if on := s.awaitRows(from); on != to || s.volume("extra").NodeName != to.Name {
		t.Fatalf("the writer is on %s and its second volume on %s, want %s", on.Name, s.volume("extra").NodeName, to.Name)
	}
	s.awaitSetAside(from)

	s.callOffDrain(to)
	s.says("is complete", "node", "drain", "-enable", "-move-volumes", to.Name)
	on := s.awaitRows(to)
	s.server.succeeds("node", "drain", "-disable", to.Name)

	for _, victim := range []string{"leader", "target", "source"} {
		to := s.other(on)
		s.write("gate", "")
		s.server.succeeds("volume", "move", "-detach", "data", to.Name)
		s.awaitPhase(model.MoveStopping)
		s.kill(map[string]*Agent{"leader": must(s.server.Leader()), "target": to, "source": on}[victim], func() { s.remove("gate") })
		s.awaitPhase(model.MoveDone)
		if on = s.awaitRows(on); on != to {
			t.Fatalf("with the %s killed, the writer is on %s, want %s", victim, on.Name, to.Name)
		}
	}
	s.checkJournal()
}

// callOffDrain cancels a drain while its move has stopped the writer. The same instance runs on, although its node
// takes no new work.
func (s *moveSite) callOffDrain(a *Agent) {
	s.says("-move-volumes", "node", "drain", "-enable", "-detach", a.Name)
	before := s.instance()
	s.write("gate", "")
	s.server.succeeds("node", "drain", "-enable", "-move-volumes", "-detach", a.Name)
	s.awaitPhase(model.MoveStopping)
	s.awaitEvent("writer", "Stopping while its volumes move")
	s.server.succeeds("node", "drain", "-disable", "-keep-ineligible", a.Name)
	s.awaitPhase(model.MoveFailed)
	starts := func() int { return strings.Count(strings.Join(s.lines("journal"), "\n"), "found ") }
	earlier := starts()
	s.remove("gate")
	s.Await("the writer has started again", Patience, func() error {
		if starts() == earlier {
			return fmt.Errorf("the events are:\n%s", s.events("writer"))
		}
		return nil
	})
	if s.awaitRows() != a || s.instance() != before {
		s.t.Fatalf("allocation %s writes, want %s", s.instance(), before)
	}
}

// awaitStandby waits until the standbys of both volumes have the rows that are written by now.
func (s *moveSite) awaitStandby() *Agent {
	s.t.Helper()
	now := time.Now().UnixNano()
	fresh := func(v *model.HostVolume) bool { return v.Standby != nil && v.Standby.At > now }
	return s.client(s.awaitVolume("has a standby", func(v *model.HostVolume) bool { return fresh(v) && fresh(s.volume("extra")) }).Standby.NodeName)
}

// TestStandby promotes a standby by command after a power failure, by itself after a cut cable, and by force after the
// loss of a disk. There are never two writers, and what the old machine has is set aside.
func TestStandby(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	s := newMoveSite(t, fileStore)
	s.mayLose = true
	settings := model.VolumeRequest{Standby: true, StandbyInterval: model.MinStandbyInterval}
	s.server.Register(s.job(settings))
	from := s.awaitRows()
	rows := len(s.lines("journal")) - 1
	to := s.awaitStandby()
	from.PowerOff()
	s.says("Nothing was changed", "volume", "promote", "data")
	s.says("What was written after that is lost: at most", "volume", "promote", "-yes", "data")
	if on := s.awaitRows(from); on != to {
		t.Fatalf("the writer is on %s, and its standby was on %s", on.Name, to.Name)
	}
	if found := s.takeovers()[0].found; found < rows {
		t.Errorf("the standby has %d rows, and %d were written before its pass", found, rows)
	}
	s.Cut(from) // it must not start its old instance while it cannot ask
	from.Start()
	s.Await("the old instance waits", Patience, func() error {
		if out, _ := from.CLI("ps", "-address", "unix://"+from.DataDir+"/agent.sock"); !strings.Contains(out, "pending") &&
			!strings.Contains(out, "restarting") {
			return fmt.Errorf("ps says: %s", out)
		}
		return nil
	})
	s.Heal(from)
	s.awaitSetAside(from)

	settings.AutoPromote = true
	job := s.job(settings)
	job.TaskGroups[0].Disconnect = model.NewDisconnectStrategy()
	job.TaskGroups[0].Disconnect.StopOnClientAfter = 3 * time.Second
	job.TaskGroups[0].Tasks[0].KillTimeout = 200 * time.Millisecond
	s.server.Register(job)
	s.awaitVolume("promotes itself", func(v *model.HostVolume) bool { return v.Policy.AutoPromote })
	from, to = s.awaitRows(), s.awaitStandby()
	s.Cut(from)
	if on := s.awaitRows(from); on != to {
		t.Fatalf("the writer is on %s, and its standby was on %s", on.Name, to.Name)
	}
	s.says("promoted automatically at", "volume", "status", "data")
	s.Heal(from)
	s.awaitSetAside(from)
	s.says("has just been promoted", "volume", "promote", "-yes", "data")
	s.loseDisk(to)
	s.checkJournal()
}

// loseDisk removes the volume's data from a machine that keeps running. Only a forced promotion brings the rows back.
func (s *moveSite) loseDisk(a *Agent) {
	lines := s.lines("journal")
	rows := parseEntry(lines[len(lines)-1]).n
	to := s.awaitStandby()
	data := filepath.Join(a.DataDir, "host_volumes", s.volume("data").ID, "data")
	must(0, os.Rename(data, data+".lost"))
	s.awaitVolume("has a failing standby", func(v *model.HostVolume) bool { return v.Standby.Problem != "" })
	s.says("use steppe volume promote -force", "volume", "promote", "-yes", "data")
	s.says("sets its data aside", "volume", "promote", "-yes", "-force", "data")
	if on := s.awaitRows(a); on != to {
		s.t.Fatalf("the writer is on %s, and its standby was on %s", on.Name, to.Name)
	}
	all := s.takeovers()
	if found := all[len(all)-1].found; found < rows {
		s.t.Errorf("the standby has %d rows, and %d were written before its pass", found, rows)
	}
}

// takeover is the start of a writer after another one.
type takeover struct {
	found int
	// down is the time without an acknowledged row, and lost the time in which the rows that it lacks were written.
	down, lost time.Duration
}

func (s *writerSite) takeovers() (out []takeover) {
	written := map[int]int64{} // by row: when
	last, resumed := 0, true
	for _, line := range s.lines("journal") {
		switch e := parseEntry(line); {
		case e.what == "found" && last > 0 && resumed:
			out = append(out, takeover{found: e.n, lost: time.Duration(written[last] - written[min(e.n+1, last)])})
			resumed = false
		case e.what == "wrote":
			if !resumed {
				out[len(out)-1].down = time.Duration(e.at - written[last])
			}
			written[e.n] = e.at
			last = e.n
			resumed = true
		}
	}
	return out
}

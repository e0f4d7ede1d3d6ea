package faults

import (
	"fmt"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/steppe-project/steppe/internal/test/tier"
	"github.com/steppe-project/steppe/model"
)

// succeeds runs a command that has to succeed, and returns its output.
func (a *Agent) succeeds(args ...string) string {
	a.site.t.Helper()
	out, err := a.CLI(args...)
	if err != nil {
		a.site.t.Fatalf("%v: %v: %s", args, err, out)
	}
	return out
}

// children lists the jobs that others have launched.
func (a *Agent) children() (out []*model.JobListStub) {
	jobs, _, err := a.API.Jobs().List(short(), nil)
	if err != nil {
		a.site.t.Fatal(err)
	}
	for _, j := range jobs {
		if j.ParentID != "" {
			out = append(out, j)
		}
	}
	return out
}

// TestRestoredElsewhere: another cluster's snapshot is on hold, also after a second restore
// and a restart, until it is resumed. The cluster's own is not.
func TestRestoredElsewhere(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	const resume = "steppe operator snapshot resume"
	s, there := single(t)
	origin := s.Agent("origin", serverOnly)
	origin.Start()
	origin.leads()
	origin.Register(s.Script("web", model.JobTypeService, "raw_exec", 1, Forever))
	tick := s.Script("tick", model.JobTypeBatch, "raw_exec", 1, "true")
	tick.Periodic = &model.PeriodicConfig{Enabled: true, SpecType: "cron", Spec: "* * * * * * *"}
	s.Await("a schedule is taken", Patience, func() error { _, err := origin.API.Jobs().Register(short(), tick, nil); return err })
	file := filepath.Join(s.Dir(), "saved.snap")
	origin.succeeds("operator", "snapshot", "save", file)
	restore := []string{"operator", "snapshot", "restore", file}
	if out := origin.succeeds(restore...); strings.Contains(out, resume) {
		t.Errorf("the cluster's own snapshot: %s", out)
	}
	for _, args := range [][]string{restore, restore, {"status"}, {"job", "status", "web"}, {"node", "status"}, {"explain", "web"}} {
		if out, _ := there.CLI(args...); !strings.Contains(out, resume) {
			t.Errorf("%v: %s", args, out)
		}
	}
	there.succeeds("operator", "scheduler", "set-config", "-memory-oversubscription=true")
	saved := len(there.children())
	there.Signal(syscall.SIGTERM)
	there.Start()
	s.Await("the agent is back", Patience, func() error { return there.Nodes(1) })
	launches := func(a *Agent, more int) {
		before := len(a.children())
		s.Await("launches", Patience, func() error {
			if n := len(a.children()) - before; n < more {
				return fmt.Errorf("%s has launched %d", a.Name, n)
			}
			return nil
		})
	}
	launches(origin, 2)
	if allocs, err := there.Allocs("web"); err != nil || len(allocs) > 0 || len(there.children()) != saved {
		t.Errorf("on hold: %d allocations, %d launches: %v", len(allocs), len(there.children())-saved, err)
	}
	there.succeeds("operator", "snapshot", "resume")
	there.AwaitRunning("web", 1)
	launches(there, 1)
	there.AwaitGone("tick", "web")
}

// TestChildStaysOver: a finished sysbatch launch does not run on a node that joins later.
func TestChildStaysOver(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	s, a := single(t)
	parent := s.Script("sweep", model.JobTypeSysbatch, "raw_exec", 1, "true")
	parent.Periodic = &model.PeriodicConfig{Enabled: true, SpecType: "cron", Spec: "0 0 1 1 * 2099"}
	s.Await("a schedule is taken", Patience, func() error { _, err := a.API.Jobs().Register(short(), parent, nil); return err })
	a.succeeds("job", "periodic", "force", "sweep")
	child := a.children()[0].ID
	ranOnce := func() error {
		status := a.children()[0].Status
		if allocs, err := a.Allocs(child); status != model.JobStatusDead || len(allocs) != 1 {
			return fmt.Errorf("%s with %d allocations (%v)", status, len(allocs), err)
		}
		return nil
	}
	s.Await("the child is over", Patience, ranOnce)
	s.Agent("late", clientOf(a)).Start()
	s.Await("a node has joined", Patience, func() error { return a.Nodes(2) })
	a.succeeds("job", "eval", "-detach", child)
	s.Await("the child is still over", Patience, ranOnce)
}

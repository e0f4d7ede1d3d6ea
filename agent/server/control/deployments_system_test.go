package control

import (
	"cmp"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/verdict"
	"github.com/steppe-project/steppe/sched/reconcile"
)

// newSystemStage is a cluster of three nodes with a system job to be.
func newSystemStage(t testing.TB) *deploymentStage {
	s := newDeploymentStage(t)
	s.kind = model.JobTypeSystem
	return s
}

// ids are the nodes, those that went away aside.
func (s *deploymentStage) ids() []string {
	var out []string
	for n := range s.Store.Snapshot().Nodes(state.Range{}) {
		out = append(out, n.ID)
	}
	return out
}

// status has a node be down or ready, and its jobs be looked at as the servers have it.
func (s *deploymentStage) status(node, status string) {
	s.Must(&fsm.NodeStatus{Updates: []fsm.NodeStatusUpdate{{NodeID: node, Status: status}}})
	s.look()
}

// noStagger has no time between steps.
func noStagger(u *model.UpdateStrategy) { u.Stagger = 0 }

// A system job is updated node by node.
func TestSystemRolling(t *testing.T) {
	s := newSystemStage(t)
	s.run("one", 1, noStagger)
	s.want("running", "one=3")
	s.pass(6 * time.Second)
	s.want("successful", "one=3")
	s.least = 3
	s.run("two", 1, noStagger)
	s.want("running", "one=2 two=1")
	s.look()
	s.want("running", "one=2 two=1")
	s.lead()
	s.pass(7 * time.Second)
	s.want("running", "one=1 two=2")
	s.pass(14 * time.Second)
	s.want("successful", "two=3")
	if s.least != 2 {
		t.Errorf("at least %d were healthy, want 2", s.least)
	}
	if d := s.newest().TaskGroups["g"]; d.DesiredTotal != 3 || d.HealthyAllocs != 3 {
		t.Errorf("%+v", d)
	}
	s.run("three", 1, func(u *model.UpdateStrategy) { u.Stagger = time.Minute })
	s.pass(time.Minute - time.Second)
	s.want("running", "two=2 three=1")
	s.pass(3 * time.Second)
	s.want("running", "two=1 three=2")
}

// Nodes that join get the right version; those that go down, or take no new work, hold
// nothing up.
func TestSystemNodesComeAndGo(t *testing.T) {
	s := newSystemStage(t)
	s.run("one", 1, noStagger)
	s.pass(6 * time.Second)
	s.run("two", 1, func(u *model.UpdateStrategy) { u.Stagger, u.Canary = 0, 2 })
	s.want("running", "one=2 two*=1")
	s.pass(6 * time.Second)
	s.want("running", "one=1 two*=2")
	s.node(3)
	s.look()
	s.want("running", "one=2 two*=2")
	s.pass(10 * deadline) // it waits for somebody
	if err := s.promote(); err != nil {
		t.Fatal(err)
	}
	s.want("running", "one=1 two=3")
	s.node(4)
	s.look()
	s.want("running", "one=1 two=4")
	ids := map[string]string{}
	for a := range s.Store.Snapshot().AllocsByJob("default", "web") {
		if !a.Terminal() {
			ids[allocVersion(a)] = a.NodeID
		}
	}
	s.Must(&fsm.NodeEligibility{NodeID: ids["one"], Eligibility: model.NodeIneligible})
	s.status(ids["two"], model.NodeStatusDown)
	s.pass(20 * time.Second)
	s.want("successful", "one=1 two=3")
	s.Must(&fsm.NodeEligibility{NodeID: ids["one"], Eligibility: model.NodeEligible})
	s.status(ids["two"], model.NodeStatusReady)
	s.want("successful", "two=5")
}

// A deployment does not wait for a node that has stopped taking work, whatever it waits for
// beside that.
func TestSystemNodeCloses(t *testing.T) {
	s := newSystemStage(t)
	s.run("one", 1, noStagger)
	s.pass(6 * time.Second)
	s.run("two", 1, func(u *model.UpdateStrategy) { u.Stagger, u.MaxParallel = time.Minute, 2 })
	s.pass(10 * time.Second)
	s.want("running", "one=1 two=2")
	for a := range s.Store.Snapshot().AllocsByJob("default", "web") {
		if !a.Terminal() && allocVersion(a) == "one" {
			s.Must(&fsm.NodeEligibility{NodeID: a.NodeID, Eligibility: model.NodeIneligible})
		}
	}
	s.settle()
	s.want("successful", "one=1 two=2")
}

// A version that fails takes the job back, and no more than max_parallel nodes with it;
// when no node is left it is not successful.
func TestSystemAutoRevert(t *testing.T) {
	s := newSystemStage(t)
	revert := func(u *model.UpdateStrategy) { u.Stagger, u.AutoRevert = 0, true }
	s.run("one", 1, revert)
	s.pass(6 * time.Second)
	s.least = 3
	s.run("bad", 1, revert)
	s.pass(deadline + 10*time.Second)
	s.want("successful", "one=3")
	if d := s.newest(); d.JobVersion != 2 || s.least != 2 {
		t.Errorf("version %d, at least %d were healthy", d.JobVersion, s.least)
	}
	s.run("two", 1, noStagger)
	for _, id := range s.ids() {
		s.status(id, model.NodeStatusDown)
	}
	s.pass(deadline - time.Second)
	s.want("running", "")
	s.pass(2 * time.Second)
	s.want("failed", "")
}

// Versions that fail, one after the other, cost one node its instance, not one each; the next good
// one comes to that first.
func TestSystemKeepsFailing(t *testing.T) {
	for _, canary := range []int{0, 1} {
		s := newSystemStage(t)
		change := func(u *model.UpdateStrategy) { u.Stagger, u.Canary = 0, canary }
		s.run("one", 1, change)
		s.pass(6 * time.Second)
		for range 3 {
			s.run("bad", 1, change)
			s.pass(deadline + 10*time.Second)
			s.want("failed", "one=2")
			s.run("slow", 1, change)
			s.pass(5 * time.Second)
		}
		s.least = s.healthy()
		s.run("two", 1, change)
		s.pass(20 * time.Second)
		_ = s.promote()
		s.pass(20 * time.Second)
		s.want("successful", "two=3")
		if s.least != 2 {
			t.Errorf("at least %d were healthy, want 2", s.least)
		}
	}
}

// Whatever happens to nodes, updates and leaders: an update keeps no more than max_parallel
// nodes from having a healthy instance, and in the end every deployment has ended.
func TestSystemProperties(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		s := newSystemStage(t)
		s.run("one", 1, noStagger)
		s.pass(7 * time.Second)
		nodes, parallel := 3, 1
		for range rapid.IntRange(1, 8).Draw(rt, "acts") {
			switch rapid.IntRange(0, 7).Draw(rt, "act") {
			case 0, 1:
				u := model.UpdateStrategy{
					MaxParallel: rapid.IntRange(1, 2).Draw(rt, "max_parallel"), Canary: rapid.IntRange(0, 4).Draw(rt, "canary"),
					AutoRevert: rapid.Bool().Draw(rt, "auto_revert"), AutoPromote: rapid.Bool().Draw(rt, "auto_promote"),
					Stagger: time.Duration(rapid.IntRange(0, 10).Draw(rt, "stagger")) * time.Second,
				}
				parallel = max(parallel, u.MaxParallel)
				s.run(rapid.SampledFrom([]string{"one", "two", "three", "bad", "slow"}).Draw(rt, "version"), 1, func(have *model.UpdateStrategy) {
					have.MaxParallel = u.MaxParallel
					have.Canary = u.Canary
					have.AutoRevert = u.AutoRevert
					have.AutoPromote = u.AutoPromote
					have.Stagger = u.Stagger
				})
			case 2:
				_ = s.promote()
			case 3:
				_ = s.set(rapid.SampledFrom([]string{model.DeploymentPaused, model.DeploymentRunning}).Draw(rt, "status"))
			case 4:
				s.lead()
			case 5:
				s.node(nodes)
				nodes++
				s.look()
			case 6:
				s.status(rapid.SampledFrom(s.ids()).Draw(rt, "node"), rapid.SampledFrom([]string{model.NodeStatusDown, model.NodeStatusReady}).Draw(rt, "is"))
			case 7:
				s.Must(&fsm.NodeEligibility{NodeID: rapid.SampledFrom(s.ids()).Draw(rt, "node"), Eligibility: model.NodeIneligible})
			}
			for range rapid.IntRange(0, 20).Draw(rt, "seconds") {
				s.pass(time.Second)
				if n := s.missed(); n > parallel {
					rt.Fatalf("%d nodes are without a healthy instance because of an update, max_parallel was %d", n, parallel)
				}
			}
		}
		if d := s.newest(); d.Status == model.DeploymentPaused {
			if err := s.set(model.DeploymentRunning); err != nil {
				rt.Fatal(err)
			}
		}
		s.pass(time.Duration(10+20*nodes) * time.Second)
		_ = s.promote()
		s.lead()
		s.pass(2 * time.Duration(nodes+1) * deadline)
		for d := range s.Store.Snapshot().Deployments(state.Range{}) {
			if d.Active() {
				rt.Fatalf("the deployment of version %d has not ended: %s, %s", d.JobVersion, d.StatusDescription, s.what())
			}
		}
	})
}

// missed counts the nodes where an update stopped a healthy instance, and none has been healthy
// since: what came may have failed, and another one after it. What was begun on one that takes no
// new work any more is the operator's.
func (s *deploymentStage) missed() int {
	snap := s.Store.Snapshot()
	list := slices.SortedFunc(snap.AllocsByJob("default", "web"), func(a, b *model.Allocation) int { return cmp.Compare(a.CreateIndex, b.CreateIndex) })
	missed := map[string]bool{}
	for _, a := range list {
		_, runs := verdict.StartedAt(a)
		switch {
		case !snap.Node(a.NodeID).Ready():
		case a.ServerTerminal() && !reconcile.IsUpdate(a.DesiredDescription), !a.ServerTerminal() && (a.Healthy() || a.DeploymentID == "" && runs):
			delete(missed, a.NodeID)
		case a.ServerTerminal() && a.Healthy():
			missed[a.NodeID] = true
		}
	}
	return len(missed)
}

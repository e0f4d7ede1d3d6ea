package server_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/operations"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/operation"
	"github.com/steppe-project/steppe/model/restart"
	"github.com/steppe-project/steppe/model/standing"
	"github.com/steppe-project/steppe/model/verdict"
)

// visited is a site with the machines app1 and app2, on which the job web runs from a job file.
type visited struct {
	*site
	// fewest is the smallest number of web's processes that have passed their checks at one time. The lock guards it.
	fewest int
}

// webFile returns a job that starts first.
func webFile(code string, count int, changes ...func(*model.TaskGroup)) *model.Job {
	job := shopWith(code).Jobs[0].Job
	g := job.TaskGroups[0]
	job.Meta, g.Count, g.Update.Order, g.Update.ProgressDeadline, g.Update.HealthyDeadline = nil, count, model.OrderAuto, time.Minute, 30*time.Second
	g.Migrate.MinHealthyTime = time.Second
	for _, change := range changes {
		change(g)
	}
	return job
}

func stopsFirst(g *model.TaskGroup) { g.Update.Order = model.OrderStopFirst }

func withVisitors(t *testing.T, name string, job *model.Job, play func(*visited)) {
	runBubble(t, name, func(t *testing.T) {
		v := &visited{site: newSite(t, 1, func(*cluster, *operations.Kind) {}), fewest: job.TaskGroups[0].Count}
		v.openNetwork()
		v.addMachine("app1", "apps", 500)
		v.deploy(job, model.DeploymentSuccessful)
		v.addMachine("app2", "apps", 500)
		v.running.Go(func() {
			for wake.Sleep(v.ctx, 100*time.Millisecond) {
				v.locked(func() { v.fewest = min(v.fewest, v.passing()) })
			}
		})
		play(v)
	})
}

// passing counts the processes that pass their checks. The caller has the lock.
func (v *visited) passing() int {
	return len(slices.Collect(seq.Filter(v.processes, (*fakeProcess).passes)))
}

func (v *visited) deploy(job *model.Job, outcome string) {
	v.t.Helper()
	ask(v.site, msg.JobRegister, &msg.JobRegisterRequest{Job: job})
	v.until("the deployment is "+outcome, func() bool {
		snap := v.state()
		return seq.Any(snap.DeploymentsByJob(job.Namespace, job.ID), func(d *model.Deployment) bool {
			return d.IsOf(snap.Job(job.Namespace, job.ID)) && d.Status == outcome
		})
	})
}

func (v *visited) live() []*model.Allocation {
	return slices.Collect(seq.Filter(v.state().AllocsByJob(model.DefaultNamespace, "web"), func(a *model.Allocation) bool { return !a.Terminal() }))
}

func (v *visited) liveIDs() []string {
	return slices.Sorted(slices.Values(seq.Map(v.live(), func(a *model.Allocation) string { return a.ID })))
}

// settles checks what lives once the cluster has had time to finish, and how many processes have served at least.
func (v *visited) settles(live, fewest int) {
	v.t.Helper()
	time.Sleep(20 * time.Second)
	var got int
	v.locked(func() { got = v.fewest })
	if len(v.live()) != live || got != fewest {
		v.fail("%d instances live, and at least %d have served; want %d and %d", len(v.live()), got, live, fewest)
	}
}

// restart runs one to its end. If that is an "ok", every instance must serve.
func (v *visited) restart(r restart.Request, want operation.Status) (restart.Plan, *operation.Operation) {
	v.t.Helper()
	plan := ask(v.site, msg.JobRestart, &msg.RestartRequest{Name: "web", Restart: r}).Plan
	v.until("the restart ends", func() bool { return !v.state().Operation(plan.Operation.ID).Status.Active() })
	op, passing := v.state().Operation(plan.Operation.ID), 0
	v.locked(func() { passing = v.passing() })
	if op.Status != want || want == operation.Done && passing < len(plan.Allocations) {
		v.fail("the restart is %s with %d processes that serve, want %s", op.Status, passing, want)
	}
	return plan, op
}

func (v *visited) drain(name string) {
	v.t.Helper()
	id := v.machines[name].ID
	ask(v.site, msg.NodeDrain, &msg.NodeDrainRequest{NodeID: id, Spec: &model.DrainSpec{}})
	v.until("the drain is complete", func() bool { return v.state().Node(id).DrainStrategy == nil })
}

func (v *visited) everywhere(change func(*fakeMachine)) {
	v.locked(func() {
		for _, m := range v.machines {
			change(m)
		}
	})
}

func (v *visited) says(text, want string) {
	v.t.Helper()
	if !strings.Contains(text, want) {
		v.fail("%q lacks %q", text, want)
	}
}

func (v *visited) keeps(ids []string) {
	v.t.Helper()
	if !slices.Equal(v.liveIDs(), ids) {
		v.fail("the instances are %v, want %v", v.liveIDs(), ids)
	}
}

func TestRestart(t *testing.T) {
	withVisitors(t, "successors start first", webFile("a", 2), func(v *visited) {
		before := v.liveIDs()
		if plan, _ := v.restart(restart.Request{}, operation.Done); len(plan.Warnings) > 0 {
			v.fail("it warns of %q", plan.Warnings)
		}
		v.settles(2, 2)
		if slices.ContainsFunc(v.liveIDs(), func(id string) bool { return slices.Contains(before, id) }) {
			v.fail("an instance was left out")
		}
	})
	withVisitors(t, "an instance that is slow to listen holds the next one back", webFile("a", 2, stopsFirst), func(v *visited) {
		before := v.liveIDs()
		v.restart(restart.Request{}, operation.Done)
		v.settles(2, 1)
		v.keeps(before)
	})
	withVisitors(t, "the plan names an interruption", webFile("a", 1), func(v *visited) {
		before := v.liveIDs()
		plan, _ := v.restart(restart.Request{InPlace: true}, operation.Done)
		v.says(strings.Join(plan.Warnings, ""), "web has no instance while it restarts")
		v.keeps(before)
	})
	fills := func(g *model.TaskGroup) { g.Tasks[0].Resources.MemoryMB = 400 }
	withVisitors(t, "without room it stops first", webFile("a", 1, fills), func(v *visited) {
		v.drain("app2")
		before := v.liveIDs()
		_, op := v.restart(restart.Request{}, operation.Done)
		v.says(strings.Join(op.Log, ""), "No successor fits")
		v.keeps(before)
		v.restart(restart.Request{Reschedule: true}, operation.Done)
		v.settles(1, 0)
		if slices.Equal(v.liveIDs(), before) {
			v.fail("-reschedule has kept the instance")
		}
	})
	withVisitors(t, "a successor that crashes leaves the old one", webFile("a", 2), func(v *visited) {
		before := v.liveIDs()
		v.everywhere(func(m *fakeMachine) { m.crashes = true })
		_, op := v.restart(restart.Request{}, operation.Failed)
		v.says(op.Failure, "0 of 2 are restarted, 1 were left alone")
		v.settles(2, 2)
		v.keeps(before)
	})
	withVisitors(t, "one that does not serve goes first", webFile("a", 3, stopsFirst), func(v *visited) {
		last := seq.Find(slices.Values(v.live()), func(a *model.Allocation) bool { return a.Index() == 2 })
		v.everywhere(func(m *fakeMachine) { m.stop(last.ID) })
		v.until("it starts again", func() bool { return v.state().Alloc(last.ID).Services[0].Status == model.CheckPending })
		if plan, _ := v.restart(restart.Request{}, operation.Done); plan.Allocations[0] != last.ID {
			v.fail("the order is %v", plan.Allocations)
		}
		v.settles(3, 2)
	})
	withVisitors(t, "one that does not run is named", webFile("a", 2, stopsFirst), func(v *visited) {
		crashed := v.live()[0]
		v.everywhere(func(m *fakeMachine) { m.crashes = true; m.stop(crashed.ID) })
		v.until("it has crashed", func() bool { return verdict.Reported(v.state().Alloc(crashed.ID)).Code == verdict.Restarting })
		plan := ask(v.site, msg.JobRestart, &msg.RestartRequest{Name: "web", Restart: restart.Request{DryRun: true}}).Plan
		v.says(strings.Join(plan.Absent, ""), crashed.Name+" on app1 does not run now: restarting")
		v.says(strings.Join(plan.Warnings, ""), "web has no instance while it restarts")
	})
	withVisitors(t, "a new count does not drop the successor", webFile("a", 1), func(v *visited) {
		v.later(time.Second, func() {
			v.running.Go(func() { ask(v.site, msg.JobRegister, &msg.JobRegisterRequest{Job: webFile("a", 2)}) })
		})
		v.restart(restart.Request{}, operation.Done)
		v.settles(2, 1)
	})
	withVisitors(t, "one at a time", webFile("a", 2), func(v *visited) {
		r := &msg.RestartRequest{Name: "web"}
		ask(v.site, msg.JobRestart, r)
		if _, err := msg.JobRestart.Call(v.ctx, v.call, &msg.RestartRequest{Name: "web"}); model.CodeOf(err) != model.CodeConflict {
			v.fail("a second restart gets %v", err)
		}
	})
}

func TestDrainPullsBeforeItStops(t *testing.T) {
	withVisitors(t, "the image is gone for a while", webFile("a", 1, stopsFirst), func(v *visited) {
		old, node := v.live()[0], v.machines["app1"].ID
		v.everywhere(func(m *fakeMachine) { m.pullError = "manifest unknown" })
		ask(v.site, msg.NodeDrain, &msg.NodeDrainRequest{NodeID: node, Spec: &model.DrainSpec{}})
		v.settles(1, 1)
		v.says(v.state().Alloc(old.ID).AwaitedPull().Error, "node app2: manifest unknown")
		v.everywhere(func(m *fakeMachine) { m.pullError = "" })
		v.until("the drain is complete", func() bool { return v.state().Node(node).DrainStrategy == nil })
		v.says(v.live()[0].NodeName, "app2")
	})
	withVisitors(t, "the deadline ends the wait", webFile("a", 1, stopsFirst), func(v *visited) {
		v.everywhere(func(m *fakeMachine) { m.pullError = "manifest unknown" })
		ask(v.site, msg.NodeDrain, &msg.NodeDrainRequest{NodeID: v.machines["app1"].ID, Spec: &model.DrainSpec{Deadline: 5 * time.Second}})
		v.settles(1, 0)
		v.says(v.live()[0].NodeName, "app2")
	})
}

func TestCanaryProtectsWhatTheChangeRemoves(t *testing.T) {
	renamed := func(g *model.TaskGroup) { g.Name = "renamed" }
	withVisitors(t, "a renamed group", webFile("a", 2), func(v *visited) {
		before := v.liveIDs()
		v.deploy(webFile(brokenCode, 2, renamed), model.DeploymentFailed)
		v.settles(2, 2)
		v.keeps(before)
		v.drain("app1")
		v.settles(2, 2)
		v.addMachine("app3", "apps", 500)
		v.deploy(webFile("b", 2, renamed), model.DeploymentSuccessful)
		v.settles(2, 2)
		if slices.Contains(before, v.liveIDs()[0]) {
			v.fail("the old group runs on")
		}
	})
	withVisitors(t, "a lowered count", webFile("a", 3), func(v *visited) {
		before := v.liveIDs()
		v.deploy(webFile(brokenCode, 1), model.DeploymentFailed)
		v.settles(3, 3)
		v.keeps(before)
		v.drain("app1")
		v.settles(3, 3)
		v.deploy(webFile("b", 1), model.DeploymentSuccessful)
		v.settles(1, 1)
	})
	withVisitors(t, "a lost machine, and then a revert", webFile("a", 3), func(v *visited) {
		v.deploy(webFile(brokenCode, 1), model.DeploymentFailed)
		v.locked(v.machines["app1"].powerOff)
		v.settles(3, 0)
		ask(v.site, msg.JobRevert, &msg.JobRevertRequest{JobID: "web", CodeAndVariables: true})
		v.settles(3, 0)
	})
	byHand := func(g *model.TaskGroup) { g.Update.Order, g.Update.Canary = "", 1 }
	withVisitors(t, "a renamed group awaits its promotion", webFile("a", 2, byHand), func(v *visited) {
		ask(v.site, msg.JobRegister, &msg.JobRegisterRequest{Job: webFile("b", 2, byHand, renamed)})
		v.settles(3, 2)
		v.locked(v.machines["app1"].powerOff)
		v.until("the old group is back", func() bool {
			return len(seq.Select(v.live(), func(a *model.Allocation) bool { return codeOf(a.Job) == "a" && a.NodeName == "app2" })) == 2
		})
	})
	withVisitors(t, "a lowered count alone", webFile("a", 3), func(v *visited) {
		v.deploy(webFile("a", 1), model.DeploymentSuccessful)
		v.settles(1, 1)
	})
}

func TestStickyDiskOutlastsAStop(t *testing.T) {
	sticky := func(g *model.TaskGroup) { g.EphemeralDisk.Sticky = true }
	withVisitors(t, "and a collection", webFile("a", 2, sticky), func(v *visited) {
		before := v.live()
		ask(v.site, msg.JobDeregister, &msg.JobDeregisterRequest{JobID: "web"})
		v.settles(0, 0)
		ask(v.site, msg.SystemGC, &msg.SystemGCRequest{})
		v.deploy(webFile("a", 2, sticky), model.DeploymentSuccessful)
		for _, a := range v.live() {
			old := seq.Find(slices.Values(before), func(old *model.Allocation) bool { return old.Name == a.Name })
			if len(a.DiskFrom) != 1 || a.DiskFrom[0].AllocID != old.ID || a.NodeID != old.NodeID {
				v.fail("%s is on %s, and takes the disks %v", a.Name, a.NodeName, a.DiskFrom)
			}
		}
	})
}

func TestStatusOfAPairNamesItsServer(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		s := newSite(t, 1, func(*cluster, *operations.Kind) {})
		s.open(true)
		s.awaitReplica()
		says := func(want string) {
			s.until("the status says "+want, func() bool {
				got := ask(s, msg.AppStatus, &msg.IDQuery{ID: "db"}).Status.Standing
				return got.Word == standing.Degraded && strings.Contains(got.Cause, want)
			})
		}
		for _, m := range seq.Select([]string{"db1", "db2", "db3"}, func(name string) bool { return name != ofThePrimary(s) }) {
			s.locked(s.machines[m].powerOff)
		}
		says("its primary serves without a replica")
		s.locked(s.machines[ofThePrimary(s)].powerOff)
		says("it has no primary that serves")
	})
}

func TestANewDomainReachesEveryProcess(t *testing.T) {
	inVirtualTime(t, func(t *testing.T) {
		s := newSite(t, 1, func(*cluster, *operations.Kind) {})
		s.openNetwork()
		s.addMachine("app1", "apps", 500)
		front, mailer := shopWith("a").Jobs[0].Job, shopWith("a").Jobs[0].Job
		mailer.ID, mailer.Name, mailer.TaskGroups[0].Services = "mailer", "mailer", nil
		front.Meta[apps.MetaProcess], mailer.Meta[apps.MetaProcess] = "web", "mailer"
		write := fromFiles(deploy("", front, mailer), apps.Deploy{})
		write.Variables = nil
		ask(s, msg.ObjectsWrite, write)
		s.complete(kindRelease)
		before := s.state().Index()
		ask(s, msg.AppChange, &msg.AppChangeRequest{Name: "shop", Change: apps.Change{AddDomains: []string{"shop.test"}}})
		s.complete(kindRelease)
		for a := range s.state().Allocs(state.Range{}) {
			if !a.Terminal() && a.CreateIndex < before {
				t.Errorf("%s has not learned the domain", a.Name)
			}
		}
	})
}

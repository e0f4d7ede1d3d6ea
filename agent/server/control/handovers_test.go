package control

import (
	"testing"
	"time"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
)

// newSite runs one instance with a route on node 1, and adds node 2. The job has no deployment that anybody would have to judge.
func newSite(t *testing.T, change func(*model.TaskGroup)) *drainStage {
	s := newDrainStage(t)
	s.node(1, 1000)
	j := model.NewJob(model.JobTypeService)
	j.ID, j.Name, j.Datacenters = "site", "site", []string{"*"}
	g := model.NewTaskGroup(j)
	g.Name, g.Count, g.Migrate.MinHealthyTime = "g", 1, 5*time.Second
	g.Services = []*model.Service{{Name: "site", Provider: "nomad", Routes: []*model.Route{{Hosts: []string{"site.test"}}}}}
	task := model.NewTask(g)
	task.Name, task.Driver, task.Resources.CPU, task.Resources.MemoryMB = "t", "exec", 10, 100
	g.Tasks, j.TaskGroups = append(g.Tasks, task), append(j.TaskGroups, g)
	if change != nil {
		change(g)
	}
	s.Must(&fsm.RegisterJob{Job: j, Eval: &model.Evaluation{
		ID: "eval", Namespace: j.Namespace, JobID: j.ID, Type: j.Type, Priority: 50, Status: model.EvalPending, TriggeredBy: model.TriggerJobRegister,
	}})
	s.pass(20*time.Second, nil)
	s.node(2, 1000)
	return s
}

func staysPending(_ *model.Allocation, up *model.AllocUpdate) { up.ClientStatus = model.ClientPending }

func (s *drainStage) expectSite(onFirst, onSecond int, drain string) {
	s.t.Helper()
	if first, second := s.on(1)["site"], s.on(2)["site"]; first != onFirst || second != onSecond || s.status(1) != drain {
		s.t.Fatalf("the nodes have %d and %d instances, and the drain is %q; want %d, %d and %q", first, second, s.status(1), onFirst, onSecond, drain)
	}
}

func (s *drainStage) siteServes() {
	if s.running("site") == 0 {
		s.t.Fatal("no instance runs")
	}
}

// evaluateSite adds an evaluation that has nothing to do with the drain, as any other node's return does.
func (s *drainStage) evaluateSite(id string) {
	s.Must(&fsm.UpsertEvals{Evals: []*model.Evaluation{{
		ID: id, Namespace: model.DefaultNamespace, JobID: "site", Type: model.JobTypeService, Priority: 50,
		Status: model.EvalPending, TriggeredBy: model.TriggerNodeUpdate,
	}}})
}

func TestOnlyInstanceServesUntilItsSuccessorIsSteady(t *testing.T) {
	s := newSite(t, nil)
	s.report = staysPending
	s.drain(1, model.DrainSpec{})
	s.pass(time.Minute, s.siteServes)
	s.evaluateSite("while pending")
	s.pass(time.Second, s.siteServes)
	s.expectSite(1, 1, model.DrainStatusDraining)
	s.report = nil
	s.pass(2*time.Second, s.siteServes)
	s.evaluateSite("while passing")
	s.pass(2*time.Second, s.siteServes)
	if s.running("site") != 2 {
		t.Fatal("the old instance was stopped before min_healthy_time")
	}
	s.pass(3*time.Second, s.siteServes)
	s.expectSite(0, 1, model.DrainStatusComplete)
}

func TestSuccessorThatDoesNotServeLeavesTheOldInstance(t *testing.T) {
	for name, report := range map[string]func(*model.Allocation, *model.AllocUpdate){
		"it fails": func(_ *model.Allocation, up *model.AllocUpdate) {
			up.ClientStatus, up.TaskStates["t"] = model.ClientFailed, &model.TaskState{State: model.TaskDead, Failed: true}
		},
		"its port stays closed": func(a *model.Allocation, up *model.AllocUpdate) {
			up.Services = []*model.AllocService{{ID: a.ID, Name: "site", Status: model.CheckPending}}
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, func(g *model.TaskGroup) { g.ReschedulePolicy = &model.ReschedulePolicy{} })
			s.report = report
			s.drain(1, model.DrainSpec{})
			s.pass(10*time.Minute, nil)
			if s.on(1)["site"] != 1 || s.status(1) != model.DrainStatusDraining {
				t.Fatalf("node 1 has %v, and its drain is %s", s.on(1), s.status(1))
			}

			s.Must(&fsm.NodeDrain{NodeID: testID(1)})
			s.pass(3*time.Second, s.siteServes)
			s.expectSite(1, 0, model.DrainStatusCanceled)

			s.report = nil
			s.drain(1, model.DrainSpec{})
			s.pass(10*time.Second, s.siteServes)
			s.expectSite(0, 1, model.DrainStatusComplete)
		})
	}
}

func TestDeadlineEndsAHandover(t *testing.T) {
	s := newSite(t, nil)
	s.report = staysPending
	s.drain(1, model.DrainSpec{Deadline: time.Minute})
	s.pass(59*time.Second, s.siteServes)
	s.pass(4*time.Second, nil)
	s.expectSite(0, 1, model.DrainStatusComplete)
}

func TestDrainAwaitsAReplacementThatCannotStartFirst(t *testing.T) {
	for name, change := range map[string]func(*model.TaskGroup){
		"stop-first": func(g *model.TaskGroup) { g.Update.Order = model.OrderStopFirst },
		"a worker":   func(g *model.TaskGroup) { g.Services = nil },
		"a disk":     func(g *model.TaskGroup) { g.EphemeralDisk.Sticky, g.EphemeralDisk.Migrate = true, true },
		"one for each datacenter": func(g *model.TaskGroup) {
			g.Constraints = []*model.Constraint{{LTarget: "${node.datacenter}", Operand: "distinct_property", RTarget: "1"}}
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, change)
			s.report = staysPending
			s.drain(1, model.DrainSpec{})
			s.pass(time.Minute, nil)
			s.expectSite(0, 1, model.DrainStatusDraining)
			s.report = nil
			s.pass(time.Second, nil)
			s.expectSite(0, 1, model.DrainStatusComplete)
		})
	}
}

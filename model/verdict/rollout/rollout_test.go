package rollout

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/verdict"
)

var created = time.Unix(1700000000, 0)

// scene is a view under construction.
type scene struct{ View }

// serviceJob is a job of one group of two, registered at index 10, and its
// evaluation, complete.
func serviceJob() *scene {
	job := &model.Job{
		ID: "j", Type: model.JobTypeService, Version: 1, JobModifyIndex: 10,
		TaskGroups: []*model.TaskGroup{{Name: "g", Count: 2, Tasks: []*model.Task{{Name: "t"}}}},
	}
	eval := &model.Evaluation{ID: "e", Status: model.EvalComplete, JobModifyIndex: 10, CreateIndex: 10, ModifyIndex: 11, CreateTime: created.UnixNano()}
	return &scene{View{Job: job, Eval: eval, Evals: []*model.Evaluation{eval}}}
}

func (s *scene) typed(t string) *scene { s.Job.Type = t; return s }

// alloc adds an allocation; change may be nil.
func (s *scene) alloc(index int, status string, change func(*model.AllocListStub)) *scene {
	n := uint64(len(s.Allocs))
	task := &model.TaskState{State: model.TaskRunning}
	switch status {
	case model.ClientPending:
		task.State = model.TaskPending
	case model.ClientComplete, model.ClientFailed:
		task.State, task.Failed = model.TaskDead, status == model.ClientFailed
	}
	a := &model.AllocListStub{
		ID: fmt.Sprintf("%08d", n), Name: model.AllocName("j", "g", index), TaskGroup: "g", NodeID: "n1", NodeName: "one", JobVersion: 1,
		DesiredStatus: model.DesiredRun, ClientStatus: status, CreateIndex: 11 + n, TaskStates: map[string]*model.TaskState{"t": task},
	}
	if change != nil {
		change(a)
	}
	s.Allocs = append(s.Allocs, a)
	return s
}

func (s *scene) with(e *model.Evaluation) *scene {
	e.CreateTime = created.UnixNano()
	s.Evals = append(s.Evals, e)
	return s
}

// after is an evaluation that waits for a time.
func after(id string, d time.Duration) *model.Evaluation {
	return &model.Evaluation{ID: id, Status: model.EvalPending, WaitUntil: created.Add(d), CreateIndex: 20, ModifyIndex: 20}
}

func lacking() map[string]*model.AllocationMetric {
	return map[string]*model.AllocationMetric{"g": {DimensionExhausted: map[string]int{"memory": 1}}}
}

// deploying gives the version a deployment.
func (s *scene) deploying(status string, change func(*model.DeploymentState)) *scene {
	g := &model.DeploymentState{DesiredTotal: 2}
	if change != nil {
		change(g)
	}
	s.Deployment = &model.Deployment{ID: "d", Status: status, JobVersion: 1, JobSpecModifyIndex: 10, TaskGroups: map[string]*model.DeploymentState{"g": g}}
	return s
}

// endedAt is the index at which the deployment was written last.
func (s *scene) endedAt(index uint64) *scene {
	s.Deployment.ModifyIndex = index
	return s
}

// beside adds another group to the deployment.
func (s *scene) beside(g *model.DeploymentState) *scene {
	s.Deployment.TaskGroups["h"] = g
	return s
}

// As long as a deployment goes on, the goal is not reached; when it fails, nothing is.
func TestOutcomesOfDeployments(t *testing.T) {
	yes := true
	run, fail := model.ClientRunning, model.ClientFailed
	old := func(a *model.AllocListStub) { a.JobVersion, a.CreateIndex = 0, 5 }
	canary := func(a *model.AllocListStub) {
		a.DeploymentStatus = &model.AllocDeploymentStatus{Canary: true, Healthy: &yes}
	}
	waits := func(s *model.DeploymentState) { s.DesiredCanaries = 1 }
	for _, c := range []struct {
		name string
		view *scene
		want Outcome
	}{
		{"all run and are not healthy yet", serviceJob().alloc(0, run, nil).alloc(1, run, nil).deploying(model.DeploymentRunning, nil), Waiting},
		{"all are healthy", serviceJob().alloc(0, run, nil).alloc(1, run, nil).deploying(model.DeploymentSuccessful, nil), Reached},
		{"one of an older version is left", serviceJob().alloc(0, run, nil).alloc(1, run, old).deploying(model.DeploymentRunning, nil), Waiting},
		{"it failed", serviceJob().alloc(0, run, nil).alloc(1, run, old).deploying(model.DeploymentFailed, nil), DeploymentFailed},
		{"an instance failed", serviceJob().alloc(0, run, nil).alloc(1, fail, nil).deploying(model.DeploymentRunning, nil), TasksFailed},
		{"an instance failed, and the job will go back", serviceJob().alloc(0, run, nil).alloc(1, fail, nil).
			deploying(model.DeploymentRunning, func(s *model.DeploymentState) { s.AutoRevert = true }), Waiting},
		{"the canary is healthy", serviceJob().alloc(0, run, old).alloc(1, run, old).alloc(0, run, canary).deploying(model.DeploymentRunning, waits),
			AwaitsPromotion},
		{"the canary is healthy, and promotes itself", serviceJob().alloc(0, run, old).alloc(1, run, old).alloc(0, run, canary).
			deploying(model.DeploymentRunning, func(s *model.DeploymentState) { s.DesiredCanaries, s.AutoPromote = 1, true }), Waiting},
		{"the older version had failed", serviceJob().alloc(0, fail, old).alloc(1, run, nil).deploying(model.DeploymentRunning, nil), Waiting},
		{"the canary is healthy, another group is not", serviceJob().alloc(0, run, old).alloc(1, run, old).alloc(0, run, canary).
			deploying(model.DeploymentRunning, waits).beside(&model.DeploymentState{DesiredTotal: 1}), Waiting},
		{"the canary and another group are healthy", serviceJob().alloc(0, run, old).alloc(1, run, old).alloc(0, run, canary).
			deploying(model.DeploymentRunning, waits).beside(&model.DeploymentState{DesiredTotal: 1, HealthyAllocs: 1}), AwaitsPromotion},
		{"a group that is gone had failed",
			serviceJob().alloc(0, run, nil).alloc(1, run, nil).alloc(0, fail, func(a *model.AllocListStub) { a.TaskGroup, a.Name = "was", "j.was[0]" }).
				deploying(model.DeploymentSuccessful, nil), Reached},
		{"one of more instances than there are now had failed",
			serviceJob().alloc(0, run, nil).alloc(1, run, nil).alloc(2, fail, old).deploying(model.DeploymentSuccessful, nil), Reached},
		{"the deployment had failed before, and all runs",
			serviceJob().alloc(0, run, nil).alloc(1, run, nil).deploying(model.DeploymentFailed, nil).endedAt(9), Reached},
		{"the deployment fails now, and all runs", serviceJob().alloc(0, run, nil).alloc(1, run, nil).deploying(model.DeploymentFailed, nil).endedAt(12),
			DeploymentFailed},
		{"the canary is missing", serviceJob().alloc(0, run, old).alloc(1, run, old).deploying(model.DeploymentRunning, waits), Waiting},
	} {
		t.Run(c.name, func(t *testing.T) {
			if got := Measure(&c.view.View).Outcome; got != c.want {
				t.Errorf("outcome %d, want %d", got, c.want)
			}
		})
	}
}

// TestTrouble: of a task that is started again the reason is told, too.
func TestTrouble(t *testing.T) {
	a := &model.AllocListStub{ClientStatus: model.ClientRunning, TaskStates: map[string]*model.TaskState{
		"fine": {Events: []*model.TaskEvent{{Time: 1, Type: model.EventStarted, DisplayMessage: "Task started by client"}}},
		"t": {State: model.TaskPending, Events: []*model.TaskEvent{
			{Time: 0, Type: model.EventSetupFailure, DisplayMessage: "the disk is full"},
			{Time: 2, Type: model.EventRestarting, StartDelay: 15e9},
		}},
	}}
	if got, want := trouble(a), `: task "t": the disk is full (again in 15s)`; got != want {
		t.Errorf("%q, want %q", got, want)
	}
}

func TestOutcomes(t *testing.T) {
	old := func(a *model.AllocListStub) { a.JobVersion, a.CreateIndex = 0, 5 }
	leaving := func(a *model.AllocListStub) { a.DesiredStatus = model.DesiredStop }
	follow := func(id string) func(*model.AllocListStub) {
		return func(a *model.AllocListStub) { a.FollowupEvalID = id }
	}
	restarts := func(n uint64) func(*model.AllocListStub) {
		return func(a *model.AllocListStub) {
			a.TaskStates["t"] = &model.TaskState{State: model.TaskPending, Restarts: n, StartedAt: created, Events: crash}
		}
	}
	run := model.ClientRunning
	pend := model.ClientPending
	fail := model.ClientFailed
	end := model.ClientComplete
	for _, c := range []struct {
		name string
		view *scene
		want Outcome
	}{
		{"nothing is decided", func() *scene { s := serviceJob(); s.Eval.Status = model.EvalPending; return s }(), Waiting},
		{"the evaluation failed", func() *scene { s := serviceJob(); s.Eval.Status = model.EvalFailed; return s }(), EvalFailed},
		{"all start", serviceJob().alloc(0, pend, nil).alloc(1, pend, nil), Waiting},
		{"one starts", serviceJob().alloc(0, run, nil).alloc(1, pend, nil), Waiting},
		{"all run", serviceJob().alloc(0, run, nil).alloc(1, run, nil), Reached},
		{"one of an older version is left", serviceJob().alloc(0, run, nil).alloc(1, run, old).with(after("r", 3*time.Second)), Waiting},
		{"an older one is being stopped", serviceJob().alloc(0, run, nil).alloc(1, run, nil).alloc(1, run, func(a *model.AllocListStub) { old(a); leaving(a) }),
			Waiting},
		{"an older one has ended", serviceJob().alloc(0, run, nil).alloc(1, run, nil).alloc(1, end, func(a *model.AllocListStub) { old(a); leaving(a) }),
			Reached},
		{"a task restarts", serviceJob().alloc(0, run, nil).alloc(1, run, restarts(1)), Waiting},
		{"a task restarts all the time", serviceJob().alloc(0, run, nil).alloc(1, run, restarts(verdict.LoopFailures-1)), TasksFailed},
		{"a task has yet to start", serviceJob().alloc(0, run, nil).alloc(1, run, restarts(0)), Waiting},
		{"one failed for good", serviceJob().alloc(0, run, nil).alloc(1, fail, nil), TasksFailed},
		{"one failed, another starts", serviceJob().alloc(0, pend, nil).alloc(1, fail, nil), Waiting},
		{"one failed and is tried again soon", serviceJob().alloc(0, run, nil).alloc(1, fail, follow("f")).with(after("f", 5*time.Second)), Waiting},
		{"one failed and is tried again late", serviceJob().alloc(0, run, nil).alloc(1, fail, follow("f")).with(after("f", 30*time.Second)), TasksFailed},
		{"one failed and was replaced", serviceJob().alloc(0, run, nil).alloc(1, fail, leaving).alloc(1, run, nil), Reached},
		{"one fails again and again", serviceJob().alloc(0, run, nil).alloc(1, fail, leaving).alloc(1, fail, leaving).
			alloc(1, fail, follow("f")).with(after("f", 5*time.Second)), TasksFailed},
		{"a service's task ended by itself", serviceJob().alloc(0, run, nil).alloc(1, end, nil), TasksFailed},
		{"the scheduler has yet to look at the failed one", serviceJob().alloc(0, run, nil).alloc(1, fail, nil).
			with(&model.Evaluation{ID: "x", Status: model.EvalPending}), Waiting},
		{"a node is away", serviceJob().alloc(0, run, nil).alloc(1, model.ClientUnknown, nil), Waiting},
		{"not all could be placed", func() *scene { s := serviceJob().alloc(0, run, nil); s.Eval.FailedTGAllocs = lacking(); return s }(), Unplaced},
		{"not all could be placed, one starts",
			func() *scene { s := serviceJob().alloc(0, pend, nil); s.Eval.FailedTGAllocs = lacking(); return s }(), Waiting},
		{"the rest was placed later", func() *scene {
			s := serviceJob().alloc(0, run, nil).alloc(1, run, nil)
			s.Eval.FailedTGAllocs = lacking()
			return s.with(&model.Evaluation{ID: "b", Status: model.EvalComplete, ModifyIndex: 30})
		}(), Reached},
		{"a roll has no room", func() *scene {
			s := serviceJob().alloc(0, run, nil).alloc(1, run, old)
			s.with(&model.Evaluation{ID: "r", Status: model.EvalComplete, ModifyIndex: 30, FailedTGAllocs: lacking()})
			return s.with(&model.Evaluation{ID: "b", Status: model.EvalBlocked, ModifyIndex: 30, FailedTGAllocs: lacking()})
		}(), Unplaced},
		{"a partition spares one", func() *scene {
			s := serviceJob().alloc(0, run, old).alloc(1, run, nil)
			s.Job.TaskGroups[0].Stateful = &model.StatefulConfig{Partition: 1}
			return s
		}(), Reached},
		{"one that the partition does not spare is left", func() *scene {
			s := serviceJob().alloc(0, run, nil).alloc(1, run, old)
			s.Job.TaskGroups[0].Stateful = &model.StatefulConfig{Partition: 1}
			return s
		}(), Stalled},
		{"count 0", func() *scene { s := serviceJob(); s.Job.TaskGroups[0].Count = 0; return s }(), Reached},
		{"nothing is under way", serviceJob().alloc(0, run, nil), Stalled},
		{"stopping", func() *scene { s := serviceJob().alloc(0, run, leaving); s.Job.Stop = true; return s }(), Waiting},
		{"stopped", func() *scene { s := serviceJob().alloc(0, end, leaving); s.Job.Stop = true; return s }(), Stopped},
		{"stopped, its node is away", func() *scene {
			s := serviceJob().alloc(0, model.ClientUnknown, leaving)
			s.Job.Stop = true
			return s
		}(), Stopped},
		{"purged, one is still being stopped", func() *scene { s := serviceJob().alloc(0, run, leaving); s.Job = nil; return s }(), Waiting},
		{"purged", func() *scene { s := serviceJob(); s.Job = nil; return s }(), Stopped},
		{"somebody registered another", func() *scene { s := serviceJob().alloc(0, pend, nil); s.Job.JobModifyIndex = 12; return s }(), Superseded},

		{"a batch runs", serviceJob().typed(model.JobTypeBatch).alloc(0, run, nil).alloc(1, end, nil), Waiting},
		{"a batch has completed", serviceJob().typed(model.JobTypeBatch).alloc(0, end, nil).alloc(1, end, nil), Reached},
		{"a batch failed, another instance runs", serviceJob().typed(model.JobTypeBatch).alloc(0, run, nil).alloc(1, fail, nil), TasksFailed},
		{"a batch has completed in an earlier version", serviceJob().typed(model.JobTypeBatch).alloc(0, end, old).alloc(1, end, nil), Reached},
		{"a batch has no room for all", func() *scene {
			s := serviceJob().typed(model.JobTypeBatch).alloc(0, run, nil)
			s.Eval.FailedTGAllocs = lacking()
			return s
		}(), Unplaced},

		{"a system job runs on all nodes", serviceJob().typed(model.JobTypeSystem).alloc(0, run, nil).
			alloc(0, run, func(a *model.AllocListStub) { a.NodeID = "n2" }), Reached},
		{"a system job starts on one", serviceJob().typed(model.JobTypeSystem).alloc(0, run, nil).
			alloc(0, pend, func(a *model.AllocListStub) { a.NodeID = "n2" }), Waiting},
		{"a system job without nodes", serviceJob().typed(model.JobTypeSystem), Reached},
		{"a closed node keeps the older version", serviceJob().typed(model.JobTypeSystem).alloc(0, run, nil).
			alloc(0, run, func(a *model.AllocListStub) { old(a); a.NodeID = "n2" }), Reached},
		{"sysbatch is stopped on one node", serviceJob().typed(model.JobTypeSysbatch).alloc(0, end, nil).alloc(0, end, func(a *model.AllocListStub) {
			a.NodeID, a.DesiredStatus = "n2", model.DesiredStop
		}), TasksFailed},
		{"sysbatch is done", serviceJob().typed(model.JobTypeSysbatch).alloc(0, end, nil), Reached},
	} {
		p := Measure(&c.view.View)
		if p.Outcome != c.want {
			t.Errorf("%s: outcome %d, want %d (%s, desired %d)", c.name, p.Outcome, c.want, p.Summary(), p.Desired)
		}
	}
}

var crash = []*model.TaskEvent{{Type: model.EventTerminated, ExitCode: 1}, {Type: model.EventRestarting}}

// Restarts that a task had before it was followed are not held against it.
func TestEarlierRestartsDoNotCount(t *testing.T) {
	s := serviceJob().alloc(0, model.ClientRunning, nil).alloc(1, model.ClientRunning, func(a *model.AllocListStub) {
		a.CreateIndex = 5
		a.TaskStates["t"] = &model.TaskState{State: model.TaskPending, Restarts: 7, StartedAt: created, Events: crash}
	})
	s.Restarts = RestartCounts(s.Allocs, s.Eval.CreateIndex)
	if p := Measure(&s.View); p.Outcome != Waiting || !strings.HasPrefix(p.Instances[1].State, "restarting") {
		t.Errorf("outcome %d, %q", p.Outcome, p.Instances[1].State)
	}
	s.Restarts["00000001/t"] = 7 - verdict.LoopFailures
	if p := Measure(&s.View); p.Outcome != TasksFailed {
		t.Errorf("outcome %d", p.Outcome)
	}
}

// However a view looks, it is either gone on with or concluded with words, and a
// goal is never called reached while something fails or is missing.
func TestEveryViewHasAMeaning(t *testing.T) {
	statuses := []string{model.ClientPending, model.ClientRunning, model.ClientComplete, model.ClientFailed, model.ClientLost, model.ClientUnknown}
	types := []string{model.JobTypeService, model.JobTypeBatch, model.JobTypeSystem, model.JobTypeSysbatch}
	rapid.Check(t, func(t *rapid.T) {
		s := serviceJob().typed(rapid.SampledFrom(types).Draw(t, "type"))
		s.Job.TaskGroups[0].Count = rapid.IntRange(0, 4).Draw(t, "count")
		for range rapid.IntRange(0, 6).Draw(t, "allocs") {
			s.alloc(rapid.IntRange(0, 4).Draw(t, "index"), rapid.SampledFrom(statuses).Draw(t, "status"), func(a *model.AllocListStub) {
				a.JobVersion = uint64(rapid.IntRange(0, 1).Draw(t, "version"))
				a.DesiredStatus = rapid.SampledFrom([]string{model.DesiredRun, model.DesiredStop}).Draw(t, "desired")
				a.FollowupEvalID = rapid.SampledFrom([]string{"", "f"}).Draw(t, "followup")
			})
		}
		if rapid.Bool().Draw(t, "later") {
			s.with(after("f", time.Duration(rapid.IntRange(0, 20).Draw(t, "delay"))*time.Second))
		}
		if rapid.Bool().Draw(t, "lacking") {
			s.Eval.FailedTGAllocs = lacking()
		}
		s.Job.Stop = rapid.Bool().Draw(t, "stop")
		p := Measure(&s.View)
		if p.Summary() == "" {
			t.Fatal("no summary")
		}
		if p.Outcome == Reached {
			if n := p.Count; n[Failed]+n[RetriedLater]+n[Starting]+n[Stopping] > 0 || len(p.Missing) > 0 {
				t.Fatalf("reached with %s, missing %v", p.Summary(), p.Missing)
			}
			if n := p.Count; n[Running]+n[Completed]+n[Outdated] < p.Desired {
				t.Fatalf("reached with %s of %d", p.Summary(), p.Desired)
			}
		}
	})
}

// TestOldCanary: a canary that failed in an update that was given up says nothing of the job.
func TestOldCanary(t *testing.T) {
	s := serviceJob().alloc(0, model.ClientRunning, nil).alloc(1, model.ClientRunning, nil).alloc(0, model.ClientFailed, func(a *model.AllocListStub) {
		a.JobVersion, a.DeploymentStatus = 0, &model.AllocDeploymentStatus{Canary: true}
	})
	if p := Measure(&s.View); len(p.Instances) != 2 {
		t.Errorf("%d instances", len(p.Instances))
	}
}

func TestWaitsAreCurrent(t *testing.T) {
	old := map[string]*model.AllocationMetric{"a": {Waits: []string{"0 of 3"}}, "met": {Waits: []string{"0 of 1"}}, "full": {NodePool: "default"}}
	got, _ := Missing(&View{
		Eval: &model.Evaluation{FailedTGAllocs: old}, Evals: []*model.Evaluation{{Status: model.EvalBlocked, FailedTGAllocs: old}},
		Waits: map[string][]string{"a": {"2 of 3"}, "met": nil, "full": nil},
	})
	if len(got) != 2 || got["a"].Waits[0] != "2 of 3" || got["full"] == nil {
		t.Errorf("%+v", got)
	}
}

func TestACrashedTaskIsOnProbation(t *testing.T) {
	s := serviceJob().alloc(0, model.ClientRunning, nil).alloc(1, model.ClientRunning, nil)
	if rest := Measure(&s.View).Probation(s.Job, created); rest != verdict.LeastHealthyTime {
		t.Errorf("without a deployment: %v", rest)
	}
	for _, a := range s.Allocs {
		a.DeploymentStatus = &model.AllocDeploymentStatus{Healthy: new(true)}
	}
	if rest := Measure(&s.View).Probation(s.Job, created); rest != 0 {
		t.Errorf("once healthy: %v", rest)
	}
	task := s.Allocs[1].TaskStates["t"]
	task.Restarts, task.StartedAt = 1, created
	task.Events = []*model.TaskEvent{{Type: model.EventTerminated, ExitCode: 1}, {Type: model.EventRestarting}, {Type: model.EventStarted}}
	for ran, want := range map[time.Duration]time.Duration{3 * time.Second: 7 * time.Second, time.Minute: 0, -time.Hour: 10 * time.Second} {
		if rest := Measure(&s.View).Probation(s.Job, created.Add(ran)); rest != want {
			t.Errorf("%v after its restart: got %v, want %v", ran, rest, want)
		}
	}
}

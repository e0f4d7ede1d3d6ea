package verdict_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps/listening"
	"github.com/steppe-project/steppe/model/verdict"
)

// crashed makes an instance wait for its restart. Its node's clock is ahead by some time.
func crashed(a *model.Allocation, before, ahead time.Duration) *model.Allocation {
	at := now.Add(ahead - before).UnixNano()
	a.ModifyTime, a.Services = now.Add(-before).UnixNano(), nil
	a.TaskStates["t"].State = model.TaskPending
	a.TaskStates["t"].Events = []*model.TaskEvent{{Type: model.EventTerminated, Time: at, ExitCode: 1}, {Type: model.EventRestarting, Time: at}}
	return a
}

func goalOf(jobs ...*model.Job) verdict.Goal {
	goal := verdict.Goal{Since: now.Add(-10 * time.Second), Asked: now.Add(-time.Minute), Began: now}
	for _, job := range jobs {
		goal.Jobs = append(goal.Jobs, model.NamespacedID{Namespace: job.Namespace, ID: job.ID})
	}
	return goal
}

func TestAGoalAwaitsEachInstanceOfASystemJob(t *testing.T) {
	agent := newService("agent")
	agent.Type = model.JobTypeSystem
	snap := storeOf(agent, newNode("n1"), newNode("n2"), newInstance(agent, "a", "n1"), crashed(newInstance(agent, "b", "n2"), time.Second, 0)).Snapshot()
	if p := goalOf(agent).Progress(snap, now); !p.Failed || p.Culprit.Alloc.ID != "b" {
		t.Errorf("%+v", p)
	}
}

func TestAGoalAwaitsTheSlowPortOfABackend(t *testing.T) {
	for _, c := range []struct {
		isCalled bool
		deafFor  time.Duration
		reached  bool
	}{{true, 20 * time.Second, false}, {true, 2 * time.Minute, true}, {false, 20 * time.Second, true}} {
		web, db := newService("web"), newService("db")
		web.TaskGroups[0].Services[0].NodePort = 8080
		if c.isCalled {
			web.TaskGroups[0].DependsOn = []*model.Dependency{{Job: "db"}}
		}
		a := newInstance(db, "d", "n1")
		a.Services[0].Checks = []*model.CheckState{{Name: listening.PortCheck, Status: model.CheckPending, Ignored: true, Since: ago(c.deafFor)}}
		if p := goalOf(db).Progress(storeOf(web, db, newNode("n1"), a).Snapshot(), now); p.Reached() != c.reached || p.Failed {
			t.Errorf("%+v: %+v", c, p)
		}
	}
}

func TestAGoalSaysWhyThereIsNoRoom(t *testing.T) {
	web := newService("web")
	full := &model.Evaluation{
		ID: "e", Namespace: web.Namespace, JobID: web.ID, Status: model.EvalBlocked, ModifyIndex: 9, CreateTime: ago(time.Minute),
		FailedTGAllocs: map[string]*model.AllocationMetric{"g": {DimensionExhausted: map[string]int{"memory": 1}}},
	}
	snap := storeOf(web, full).Snapshot()
	for waited, fails := range map[time.Duration]bool{time.Second: false, 2 * time.Minute: true} {
		if p := goalOf(web).Progress(snap, now.Add(waited)); p.Failed != fails || p.Cause != "no node can run web: exhausted: memory" {
			t.Errorf("after %v: %+v", waited, p)
		}
	}
}

func TestWhichCrashesEndAGoal(t *testing.T) {
	web, db := newService("web"), newService("db")
	ofWeb := func(before, ahead time.Duration) *model.Allocation {
		return crashed(newInstance(web, "w", "n1"), before, ahead)
	}
	serving := func() *model.Allocation { return newInstance(db, "d", "n1") }
	starting := serving()
	starting.TaskStates["t"].Warming = true
	asked := ofWeb(20*time.Second, 0)
	asked.TaskStates["t"].Events = append([]*model.TaskEvent{{Type: model.EventRestartSignal, Time: ago(30 * time.Second)}, {Type: model.EventStarted}},
		asked.TaskStates["t"].Events...)
	askedAgain := ofWeb(20*time.Second, 0)
	again := &model.TaskEvent{Type: model.EventRestartSignal, Time: ago(15 * time.Second)}
	askedAgain.TaskStates["t"].Events = append(slices.Clone(asked.TaskStates["t"].Events), again)
	askedAgain.ModifyTime = ago(time.Second)
	for name, c := range map[string]struct {
		web, db *model.Allocation
		fails   bool
	}{
		"after the change":                      {ofWeb(time.Second, 0), serving(), true},
		"before it":                             {ofWeb(20*time.Second, 0), serving(), false},
		"before it, on a node whose clock errs": {ofWeb(20*time.Second, time.Hour), serving(), false},
		"before its record, after its restart":  {asked, serving(), true},
		"between two restarts":                  {askedAgain, serving(), false},
		"while the other service starts":        {ofWeb(time.Second, 0), starting, false},
		"while the other service crashes too":   {ofWeb(time.Second, 0), crashed(serving(), time.Second, 0), true},
	} {
		p := goalOf(web, db).Progress(storeOf(web, db, newNode("n1"), c.web, c.db).Snapshot(), now)
		if p.Reached() || p.Failed != c.fails {
			t.Errorf("%s: %+v", name, p)
		}
	}
}

func TestGoalAwaitsATaskThatEndsByDesign(t *testing.T) {
	job := newService("web")
	g := job.TaskGroups[0]
	g.Tasks = append(g.Tasks, &model.Task{Name: "register", Lifecycle: &model.TaskLifecycle{Hook: model.HookPoststart}})
	for state, code := range map[string]verdict.Code{model.TaskRunning: verdict.Unfinished, model.TaskDead: ""} {
		a := newInstance(job, "a", "n1")
		a.TaskStates["register"] = &model.TaskState{State: state}
		if p := goalOf(job).Progress(storeOf(job, newNode("n1"), a).Snapshot(), now); p.Code != code || p.Failed {
			t.Errorf("while it is %s: %+v", state, p)
		}
	}
}

func TestGoalGivesUpOnAnInstanceWithoutANode(t *testing.T) {
	job := newService("web")
	snap := storeOf(job).Snapshot()
	for waited, fails := range map[time.Duration]bool{time.Second: false, 2 * time.Minute: true} {
		if p := goalOf(job).Progress(snap, now.Add(waited)); p.Code != verdict.Missing || p.Failed != fails {
			t.Errorf("after %v: %+v", waited, p)
		}
	}
}

func BenchmarkGoalOfManyInstances(b *testing.B) {
	job := newService("web")
	job.TaskGroups[0].Count = 50_000
	rows := []any{job, newNode("n1")}
	for i := range job.TaskGroups[0].Count {
		a := newInstance(job, fmt.Sprint(i), "n1")
		a.Name = model.AllocName(job.ID, a.TaskGroup, i)
		rows = append(rows, a)
	}
	snap := storeOf(rows...).Snapshot()
	for b.Loop() {
		if p := goalOf(job).Progress(snap, now); !p.Reached() {
			b.Fatal(p)
		}
	}
}

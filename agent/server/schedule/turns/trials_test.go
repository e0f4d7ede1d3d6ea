package turns

import (
	"testing"
	"time"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
)

// rolloutState has a job of count instances, its allocations, and the variable "config" as written at an index.
func rolloutState(count int, written uint64, allocs ...*model.Allocation) *state.Snapshot {
	task := &model.Task{Name: "t", Templates: []*model.Template{{Splay: 5 * time.Second}}}
	job := &model.Job{Namespace: "default", ID: "web", TaskGroups: []*model.TaskGroup{{Name: "g", Count: count, Tasks: []*model.Task{task}}}}
	txn := state.New().Begin(written)
	txn.Put(job)
	txn.Put(&model.SealedVariable{Variable: model.Variable{Namespace: "default", Path: "config", ModifyIndex: written}})
	for _, a := range allocs {
		a.Job = job
		txn.Put(a)
	}
	return &txn.Snapshot
}

func runningInstance(index int, created uint64) *model.Allocation {
	name := model.AllocName("web", "g", index)
	return &model.Allocation{
		ID: name, Name: name, Namespace: "default", JobID: "web", TaskGroup: "g", CreateIndex: created,
		DesiredStatus: model.DesiredRun, ClientStatus: model.ClientRunning, TaskStates: map[string]*model.TaskState{"t": {State: model.TaskRunning}},
	}
}

func TestFailureOutlastsScalingDown(t *testing.T) {
	for _, c := range []struct {
		name             string
		failure          string
		written, created uint64
		stopped          bool
	}{
		{"the bad value would reach an older instance", "exit code 1", 10, 5, true},
		{"the variable has been corrected", "exit code 1", 20, 5, false},
		{"all instances have started with the value", "exit code 1", 10, 15, false},
		{"the change had not failed", "", 10, 5, false},
	} {
		gone := runningInstance(1, 5)
		gone.DesiredStatus = model.DesiredStop
		gone.TaskStates["t"].TemplateChange = &model.TemplateChange{
			Variables: []model.ChangedVariable{{Namespace: "default", Path: "config", ModifyIndex: 10}}, Failure: c.failure,
		}
		kept := runningInstance(0, c.created)
		snap := rolloutState(1, c.written, kept, gone)
		if got := trialsOf(snap, group{"default", "web", "g"}).stop(kept.ID); got != c.stopped {
			t.Errorf("%s: the rollout is stopped: %v", c.name, got)
		}
	}
}

func TestFailingInstanceTakesAChangeFirst(t *testing.T) {
	for status, want := range map[string]time.Duration{model.CheckCritical: 6 * time.Second, model.CheckPassing: 0} {
		healthy := runningInstance(0, 5)
		other := runningInstance(1, 5)
		other.Services = []*model.AllocService{{Name: "web", Checks: []*model.CheckState{{Name: "up", Status: status}}}}
		snap := rolloutState(2, 10, healthy, other)
		if got := headStart(snap, healthy); got != want {
			t.Errorf("beside a %s instance, a healthy one waits %v, want %v", status, got, want)
		}
		if got := headStart(snap, other); got != 0 {
			t.Errorf("the %s instance waits %v", status, got)
		}
	}
}

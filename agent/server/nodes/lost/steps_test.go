package lost

import (
	"testing"
	"time"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/loss"
)

func TestJobIsAwaitedUntilItsCheckPasses(t *testing.T) {
	for check, awaited := range map[string]int{model.CheckPending: 1, model.CheckCritical: 1, model.CheckPassing: 0} {
		job := &model.Job{
			ID: "wiki", Namespace: model.DefaultNamespace, Type: model.JobTypeService,
			TaskGroups: []*model.TaskGroup{{Name: "g", Count: 1, Tasks: []*model.Task{{Name: "t"}}}},
		}
		store := state.New()
		x := store.Begin(1)
		x.Put(&model.Node{ID: "other", Status: model.NodeStatusReady})
		x.Put(job)
		x.Put(&model.Allocation{
			ID: "a", Namespace: job.Namespace, JobID: job.ID, Job: job, TaskGroup: "g", NodeID: "other",
			DesiredStatus: model.DesiredRun, ClientStatus: model.ClientRunning,
			TaskStates: map[string]*model.TaskState{"t": {State: model.TaskRunning, StartedAt: time.Now()}},
			Services:   []*model.AllocService{{Name: "wiki", Status: check, Checks: []*model.CheckState{{Name: "ready", Status: check}}}},
		})
		x.Publish()

		plan := &loss.Plan{NodeID: "lost", Data: []loss.Data{{Namespace: job.Namespace, Jobs: []string{job.ID}}}}
		if got := len(notRunning(store.Snapshot(), plan)); got != awaited {
			t.Errorf("with a check that is %s, %d jobs are awaited, want %d", check, got, awaited)
		}
	}
}

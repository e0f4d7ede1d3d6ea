package releases

import (
	"testing"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
)

func TestAGateOnEveryNodeMustSucceedOnEach(t *testing.T) {
	job := &model.Job{Namespace: "default", ID: "seed", Type: model.JobTypeSysbatch, TaskGroups: []*model.TaskGroup{{Name: "g", Count: 1}}}
	for _, second := range []string{model.ClientRunning, model.ClientFailed, model.ClientComplete} {
		store := state.New()
		x := store.Begin(1)
		for node, status := range map[string]string{"a": model.ClientComplete, "b": second} {
			x.Put(&model.Allocation{
				ID: node, NodeID: node, Namespace: job.Namespace, JobID: job.ID, Job: job, TaskGroup: "g",
				DesiredStatus: model.DesiredRun, ClientStatus: status,
			})
		}
		x.Publish()
		if done, failure := completion(store.Snapshot(), job); done != (second == model.ClientComplete) || (failure != nil) != (second == model.ClientFailed) {
			t.Errorf("with a second run that is %s: done %v, failure %v", second, done, failure)
		}
	}
}

package admit

import (
	"fmt"
	"testing"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
)

func TestStoppedJobsAreBounded(t *testing.T) {
	store := state.New()
	x := store.Begin(2)
	for i := range maxStoppedJobs {
		x.Put(&model.Job{Namespace: "full", ID: fmt.Sprint(i), Stop: true})
	}
	x.Publish()
	for job, want := range map[*model.Job]bool{{Namespace: "full", ID: "new"}: true,
		{Namespace: "full", ID: "1"}: false, {Namespace: "other", ID: "new"}: false} {
		if err := checkStopped(store.Snapshot(), job); (err != nil) != want {
			t.Errorf("job %s/%s: got %v, want refused = %t", job.Namespace, job.ID, err, want)
		}
	}
}

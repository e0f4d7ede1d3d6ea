package proposal

import (
	"time"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
)

// Purge returns the command that deletes a job for good.
func Purge(job *model.Job, now time.Time) fsm.Body {
	eval := Eval(RandomID(), model.TriggerJobDeregister, model.NamespacedID{Namespace: job.Namespace, ID: job.ID}, job, now)
	return &fsm.DeregisterJob{Namespace: job.Namespace, ID: job.ID, Purge: true, Forever: true, Eval: eval}
}

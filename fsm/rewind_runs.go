package fsm

import (
	"slices"
	"time"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

// endRuns keeps a restored state from repeating release commands and cron runs, which may have run since it was saved.
func (r *rewinder) endRuns() {
	for job := range r.saved.Jobs(state.Range{}) {
		live := r.Live.Job(job.Namespace, job.ID)
		switch {
		case !apps.AtMostOnce(job):
		case job.Periodic != nil:
			r.skipLaunches(job)
		case job.Status == model.JobStatusDead || job.Stop:
		case r.past && live != nil && live.JobModifyIndex == job.JobModifyIndex: // the cluster knows what became of it
			r.keepInstances(model.NamespacedID{Namespace: job.Namespace, ID: job.ID})
		default:
			r.loseRun(r.tx.Job(job.Namespace, job.ID))
		}
	}
}

// skipLaunches marks the times of a cron job as decided that the running cluster has decided, or else all until now.
func (r *rewinder) skipLaunches(cron *model.Job) {
	row := r.tx.Launches(cron.Namespace, cron.ID)
	if row == nil {
		return
	}
	decided := r.tx.time / int64(time.Second)
	if live := r.Live.Launches(cron.Namespace, cron.ID); r.past && live != nil {
		decided = live.Slot
	}
	if decided > row.Slot {
		next := *row
		next.Slot, next.ModifyIndex = decided, r.tx.index
		r.tx.Put(&next)
	}
}

// loseRun marks the instances of a job as lost. A job that has none is stopped, since it would get one.
func (r *rewinder) loseRun(job *model.Job) {
	placed := false
	for _, a := range slices.Collect(r.tx.AllocsByJob(job.Namespace, job.ID)) {
		placed = placed || a.JobVersion == job.Version
		if !a.ClientTerminal() {
			next := *a
			next.ClientStatus, next.ClientDescription = model.ClientLost, apps.CutOff
			r.tx.touch(&next)
			r.tx.Put(&next)
		}
	}
	if !placed {
		next := *job
		next.Stop, next.SubmitTime = true, r.tx.time
		r.tx.putJob(&next, job)
	}
}

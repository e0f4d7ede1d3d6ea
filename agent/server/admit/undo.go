package admit

import (
	"context"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
)

// Readmit validates a deleted job as if the caller had submitted it now, and returns its registration. It modifies the job. A
// stopped job stays stopped.
func (h *Handlers) Readmit(ctx context.Context, job *model.Job, source *model.JobSubmission) (*fsm.RegisterJob, error) {
	snap := h.cfg.Store.Snapshot()
	if snap.SchedulerConfig().RejectJobRegistration {
		return nil, errRegistration
	}
	if err := h.checkJob(ctx, snap, job); err != nil {
		return nil, err
	}
	stopped := job.Stop
	clearServerFields(job)
	job.Stop = stopped
	job.SubmitTime = h.cfg.Now().UnixNano()
	register := &fsm.RegisterJob{Job: job, Submission: source}
	if !stopped && !job.IsTemplate() {
		register.Eval = h.eval(job, model.TriggerJobRegister, 0, "")
	}
	return register, nil
}

// Undelete proposes restoring a deleted item. Its errors omit the names of jobs that the caller may not read.
func (h *Handlers) Undelete(ctx context.Context, requestID string, command *fsm.Undelete) (fsm.Outcome, error) {
	return h.propose(ctx, requestID, command)
}

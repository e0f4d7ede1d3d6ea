package fsm

import (
	"cmp"
	"slices"

	"github.com/steppe-project/steppe/model"
)

// UpsertEvals creates evaluations and updates existing ones, except those that are complete, failed or canceled.
// An evaluation that completes with nothing left to place cancels the job's blocked evaluations, which are now
// redundant. Value: *Skipped, the evaluations that were already final.
type UpsertEvals struct{ Evals []*model.Evaluation }

func (c *UpsertEvals) apply(x *tx) (result, error) {
	out := &Skipped{}
	return out, x.putEvals(c.Evals, out)
}

// DeleteEvals removes evaluations whatever their status. Value: *Skipped, the
// unknown ones.
type DeleteEvals struct{ IDs []string }

func (c *DeleteEvals) apply(x *tx) (result, error) {
	out := &Skipped{}
	for _, id := range c.IDs {
		eval := x.Eval(id)
		if eval == nil {
			out.add(id)
			continue
		}
		x.Delete(eval)
	}
	return out, nil
}

// checkEvals rejects evaluations without an ID or with an invalid status.
func checkEvals(evals []*model.Evaluation) error {
	for _, e := range evals {
		if e == nil || e.ID == "" {
			return model.Errorf(model.CodeInvalid, "an evaluation needs an id")
		}
		switch e.Status {
		case model.EvalBlocked, model.EvalPending, model.EvalComplete, model.EvalFailed, model.EvalCancelled:
		default:
			return model.Errorf(model.CodeInvalid, "evaluation %s: invalid status %q", e.ID, e.Status)
		}
	}
	return nil
}

// putEvals writes a command's evaluations, or none if one is malformed. The IDs of those that were already final
// are added to out, if that is not nil.
func (x *tx) putEvals(evals []*model.Evaluation, out *Skipped) error {
	if err := checkEvals(evals); err != nil {
		return err
	}
	for _, e := range evals {
		if !x.putEval(e) && out != nil {
			out.add(e.ID)
		}
	}
	return nil
}

// putEval writes one evaluation, and the store takes ownership of it. It returns false and writes nothing if the
// stored evaluation is already final.
func (x *tx) putEval(e *model.Evaluation) bool {
	if now := x.Eval(e.ID); now != nil {
		if now.Terminal() {
			return false
		}
		e.CreateIndex, e.CreateTime = now.CreateIndex, now.CreateTime
	} else {
		e.CreateIndex = x.index
		e.CreateTime = cmp.Or(e.CreateTime, x.time)
	}
	e.ModifyIndex, e.ModifyTime = x.index, x.time
	x.Put(e)
	if len(e.QueuedAllocations) > 0 {
		x.SetQueued(e.Namespace, e.JobID, e.QueuedAllocations)
	}
	if e.Status == model.EvalComplete && len(e.FailedTGAllocs) == 0 && e.JobID != "" {
		x.cancelBlocked(e)
	}
	return true
}

// cancelBlocked cancels the job's blocked evaluations that the finished evaluation, done, has made redundant:
// those that were already blocked in the snapshot it was processed on.
func (x *tx) cancelBlocked(done *model.Evaluation) {
	for _, e := range slices.Collect(x.BlockedEvals(done.Namespace, done.JobID)) {
		later := done.SnapshotIndex != 0 && e.CreateIndex > done.SnapshotIndex
		if later || e.ID == done.ID || e.ID == done.BlockedEval {
			continue
		}
		next := *e
		next.Status = model.EvalCancelled
		next.StatusDescription = "evaluation " + done.ID + " successful"
		next.ModifyIndex, next.ModifyTime = x.index, x.time
		x.Put(&next)
	}
}

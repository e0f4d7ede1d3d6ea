package model

import (
	"cmp"
	"slices"
)

// IsChild tells whether a job is one launch of a schedule or a dispatch.
func (j *Job) IsChild() bool {
	return j != nil && j.ParentID != "" && !j.IsTemplate() && (j.Type == JobTypeBatch || j.Type == JobTypeSysbatch)
}

// IsFinishedChild tells whether a job is a child that nothing has to evaluate any more.
func (j *Job) IsFinishedChild() bool { return j.IsChild() && j.Status == JobStatusDead }

// ChildIsOver tells whether a child had ended before its open evaluations were made. Its status
// does not say so, because every evaluation makes a job pending. Only a new version or
// a forced reschedule runs such a child again.
func (j *Job) ChildIsOver(allocs []*Allocation, evals []*Evaluation) bool {
	end := j.JobModifyIndex + 1 // evaluations made before this index belong to the run
	for _, a := range allocs {
		forced := a.DesiredTransition.ForceReschedule
		if !a.ClientTerminal() || forced != nil && *forced && a.NextAllocation == "" {
			return false
		}
		end = max(end, a.ModifyIndex)
	}
	decided := false
	for _, e := range slices.SortedFunc(slices.Values(evals), func(a, b *Evaluation) int { return cmp.Compare(a.CreateIndex, b.CreateIndex) }) {
		switch {
		case e.Status == EvalComplete:
			decided = decided || e.SnapshotIndex >= j.JobModifyIndex
		case e.CreateIndex >= end && fromOutside(e):
		case !e.Terminal():
			return false
		default: // canceled or failed: a newer evaluation has taken over its work
			end = max(end, e.ModifyIndex+1)
		}
	}
	return decided
}

// fromOutside tells whether a node or an operator caused an evaluation, and not the job's own course.
func fromOutside(e *Evaluation) bool {
	switch e.TriggeredBy {
	case TriggerNodeUpdate, TriggerNodeDrain, TriggerJobRegister, TriggerAllocStop:
		return e.PreviousEval == ""
	}
	return false
}

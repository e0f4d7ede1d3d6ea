package fsm

import (
	"time"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
)

// DispatchJob creates a child of a parameterized job, with its payload and meta, and the evaluation that starts
// it. If a child with the same idempotency Token exists, that child is returned instead. Value: *Launched.
//
// It fails with not_found, with invalid if the parent does not allow this dispatch or the namespace does not admit
// the child, and with conflict if the child's ID is taken or the quota is exhausted.
type DispatchJob struct {
	Namespace string
	ParentID  string
	ID        string // the child's
	Payload   []byte
	Meta      map[string]string
	Token     string
	Priority  int               // 0 uses the parent's priority
	Eval      *model.Evaluation // apply fills in the child
}

// Launched is the result of DispatchJob and LaunchJob.
type Launched struct {
	JobID           string // ID of the child job
	JobCreateIndex  uint64
	EvalID          string // "" when nothing was launched
	EvalCreateIndex uint64
	// Existed is true if the child already existed. Skipped is true if none was created, because another child is
	// alive or the namespace does not admit it.
	Existed bool
	Skipped bool
}

func (c *DispatchJob) apply(x *tx) (result, error) {
	parent, err := x.parentJob(c.Namespace, c.ParentID)
	if err != nil {
		return nil, err
	}
	if c.Token != "" {
		if child := x.JobByToken(c.Namespace, c.ParentID, c.Token); child != nil {
			return &Launched{JobID: child.ID, JobCreateIndex: child.CreateIndex, Existed: true}, nil
		}
	}
	if err := parent.CheckDispatch(c.Payload, c.Meta); err != nil {
		return nil, err
	}
	if x.Job(c.Namespace, c.ID) != nil {
		return nil, model.Errorf(model.CodeConflict, "job %q exists: dispatch again", c.ID)
	}
	child := parent.DispatchedChild(c.ID, c.Payload, c.Meta)
	child.DispatchIdempotencyToken = c.Token
	if c.Priority != 0 {
		child.Priority = c.Priority
	}
	return x.launch(child, c.Eval)
}

// LaunchJob creates a child of a periodic job, either for a time slot of the current schedule or, if Schedule is
// 0, at an operator's request. Value: *Launched.
//
// Each slot is handled once: a slot that is not newer than the last, or that belongs to an outdated schedule,
// fails with conflict. A slot is skipped if prohibit_overlap is set and a child is alive, or if the namespace or
// its quota does not admit the child. An operator's launch uses no slot; it fails with conflict if a child
// was already launched in the same second, or if it is Exclusive and would overlap. The command also fails with not_found, and
// with invalid if the job is not periodic or is stopped, or the slot is in the future.
type LaunchJob struct {
	Namespace string
	ParentID  string
	ID        string            // the child's
	Schedule  uint64            // the slot's schedule (state.Launches.Schedule); 0 for an operator's launch
	Slot      int64             // scheduled launch time, in Unix seconds
	Eval      *model.Evaluation // apply fills in the child
	// Exclusive makes prohibit_overlap hold for an operator's launch too.
	Exclusive bool `msg:",omitempty"`
}

func (c *LaunchJob) needsNewestLevel() bool { return c.Exclusive }

// wouldOverlap reports whether a periodic job has a run that keeps the next from beginning.
func (x *tx) wouldOverlap(parent *model.Job) bool {
	children := x.JobSummary(parent.Namespace, parent.ID).Children
	return parent.Periodic.ProhibitOverlap && children.Pending+children.Running > 0
}

func (c *LaunchJob) apply(x *tx) (result, error) {
	parent, err := x.parentJob(c.Namespace, c.ParentID)
	switch {
	case err != nil:
		return nil, err
	case parent.Periodic == nil:
		return nil, model.Errorf(model.CodeInvalid, "job %q is not periodic", c.ParentID)
	case parent.Stop:
		return nil, model.Errorf(model.CodeInvalid, "job %q is stopped", c.ParentID)
	}
	existing := x.Job(c.Namespace, c.ID)
	if c.Schedule == 0 {
		if existing != nil {
			return nil, model.Errorf(model.CodeConflict, "job %q was launched in this second already", c.ParentID)
		}
		if c.Exclusive && x.wouldOverlap(parent) {
			return nil, model.Errorf(model.CodeConflict, "job %q has a run that has not ended, and prohibit_overlap: wait for that run, or stop it", c.ParentID)
		}
		return x.launch(x.awaitingDatabases(parent.PeriodicChild(c.ID)), c.Eval)
	}
	skip, err := x.recordSlot(parent, c, existing == nil)
	switch {
	case err != nil:
		return nil, err
	case existing != nil: // an operator launched it in the same second
		return &Launched{JobID: existing.ID, JobCreateIndex: existing.CreateIndex, Existed: true}, nil
	case skip:
		return &Launched{JobID: c.ID, Skipped: true}, nil
	}
	return x.launch(x.awaitingDatabases(parent.PeriodicChild(c.ID)), c.Eval)
}

// recordSlot records that a scheduled launch time has been handled, and returns whether to skip the launch. fresh
// is true if that time has no child job yet; the launch is then also skipped if the namespace does not admit one.
func (x *tx) recordSlot(parent *model.Job, c *LaunchJob, fresh bool) (skip bool, err error) {
	row := x.Launches(c.Namespace, c.ParentID)
	switch {
	case row == nil || row.Schedule != c.Schedule || !parent.Periodic.Enabled:
		return false, model.Errorf(model.CodeConflict, "the schedule of job %q is another one by now", c.ParentID)
	case c.Slot <= row.Slot:
		return false, model.Errorf(model.CodeConflict, "what job %q does at %d was decided before", c.ParentID, c.Slot)
	case c.Slot > x.time/int64(time.Second):
		return false, model.Errorf(model.CodeInvalid, "job %q is launched at %d, and not before", c.ParentID, c.Slot)
	}
	next := *row
	next.Slot, next.ModifyIndex = c.Slot, x.index
	why := ""
	if x.wouldOverlap(parent) {
		why = "a child is alive, and overlap is prohibited"
	} else if fresh {
		if err := x.admit(parent.PeriodicChild(c.ID), nil); err != nil {
			why = err.Error()
		}
	}
	if why != "" {
		next.Skipped++
	}
	x.Put(&next)
	x.describeSkip(parent, why, c.Slot)
	return why != "", nil
}

// describeSkip sets a periodic job's StatusDescription to when and why its latest scheduled run was skipped. An empty why
// clears the description.
func (x *tx) describeSkip(parent *model.Job, why string, slot int64) {
	text := ""
	if why != "" {
		text = "not launched at " + time.Unix(slot, 0).UTC().Format(time.RFC3339) + ": " + why
	}
	if parent.StatusDescription == text {
		return
	}
	next := *parent
	next.StatusDescription, next.ModifyIndex = text, x.index
	x.Put(&next)
}

// parentJob returns the parent job of a launch, or a not_found error.
func (x *tx) parentJob(namespace, id string) (*model.Job, error) {
	if job := x.Job(namespace, id); job != nil {
		return job, nil
	}
	return nil, model.Errorf(model.CodeNotFound, "job not found")
}

// launch writes a child of a periodic or parameterized job, together with its evaluation.
func (x *tx) launch(child *model.Job, eval *model.Evaluation) (result, error) {
	if eval == nil {
		return nil, model.Errorf(model.CodeInvalid, "a launch needs an evaluation")
	}
	if err := x.admit(child, nil); err != nil {
		return nil, err
	}
	x.putJob(child, nil)
	eval.Namespace = child.Namespace
	eval.JobID = child.ID
	eval.Type = child.Type
	eval.Priority = child.Priority
	out, err := x.jobResult(child, eval)
	if err != nil {
		return nil, err
	}
	done := out.(*JobResult)
	return &Launched{JobID: child.ID, JobCreateIndex: child.CreateIndex, EvalID: done.EvalID, EvalCreateIndex: done.EvalCreateIndex}, nil
}

// updateLaunches maintains a periodic job's Launches row. A new or re-enabled schedule starts at the log entry's time, so runs
// that would have been due earlier are not launched.
func (x *tx) updateLaunches(next, now *model.Job) {
	row := x.Launches(next.Namespace, next.ID)
	if next.Periodic == nil {
		if row != nil {
			x.Delete(row)
		}
		return
	}
	if row != nil && now != nil && model.SameSchedule(now, next) {
		return
	}
	x.Put(&state.Launches{
		Namespace: next.Namespace, JobID: next.ID, Schedule: x.index, Slot: x.time / int64(time.Second), ModifyIndex: x.index,
	})
}

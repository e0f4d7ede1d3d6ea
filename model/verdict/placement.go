package verdict

import (
	"fmt"
	"iter"
	"maps"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/links"
	"github.com/steppe-project/steppe/model/standing"
)

// NoRoom is the code for a group that the scheduler cannot place.
const NoRoom Code = "no_room"

// placementGrace is how long an instance may lack a node before that counts. What its predecessor held is freed within it.
const placementGrace = 2 * time.Second

// State is the part of the state that a Goal needs.
type State interface {
	Jobs
	links.Index
	JobsWithService(namespace, name string) iter.Seq[*model.Job]
	EvalsByJob(namespace, id string) iter.Seq[*model.Evaluation]
}

// Evaluating reports whether the scheduler has yet to look at a job.
func Evaluating(s State, job *model.Job, now time.Time) bool {
	return seq.Any(s.EvalsByJob(job.Namespace, job.ID), func(e *model.Evaluation) bool {
		return e.Status == model.EvalPending && !e.WaitUntil.After(now)
	})
}

// Placement is the scheduler's last word on a job.
type Placement struct {
	// Unplaced has the groups for which it has no node. Those that only wait for a dependency are not among them.
	Unplaced map[string]*model.AllocationMetric

	job       *model.Job
	isSettled bool
}

// PlacementOf returns the scheduler's last word on a job. It names no group while a newer one is due.
func PlacementOf(s State, job *model.Job, now time.Time) Placement {
	last := &model.Evaluation{ModifyIndex: job.JobModifyIndex}
	for e := range s.EvalsByJob(job.Namespace, job.ID) {
		isDecision := e.Status == model.EvalComplete || e.Status == model.EvalBlocked && len(e.FailedTGAllocs) > 0
		if isDecision && e.ModifyIndex > last.ModifyIndex {
			last = e
		}
	}
	if len(last.FailedTGAllocs) == 0 || Evaluating(s, job, now) {
		return Placement{}
	}
	p := Placement{Unplaced: maps.Clone(last.FailedTGAllocs), job: job}
	maps.DeleteFunc(p.Unplaced, func(group string, m *model.AllocationMetric) bool { return len(m.Waits) > 0 || job.Group(group) == nil })
	settled := now.Add(-placementGrace).UnixNano()
	isLeaving := func(a *model.Allocation) bool {
		return a.ServerTerminal() && (!a.ClientTerminal() || a.ModifyTime > settled)
	}
	p.isSettled = last.CreateTime <= settled && !seq.Any(s.AllocsByJob(job.Namespace, job.ID), isLeaving)
	return p
}

// Of says why no node can run a group. It finds nothing while the job's own earlier instances may still make room.
func (p Placement) Of(group string) Finding {
	if !p.isSettled || p.Unplaced[group] == nil {
		return Finding{}
	}
	cause := fmt.Sprintf("no node can run %s: %s", p.job.ID, standing.Shortfall(p.Unplaced[group]))
	return Finding{Code: NoRoom, Cause: cause, Cure: explain(p.job.Namespace, p.job.ID)}
}

package fsm

import (
	"slices"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/routing"
)

// SetIdle scales a group to zero until a request arrives for it, or starts it again, and records a scaling event. The group's
// configured count, its quota usage and the job's version do not change, except that an autoscaled group returns to its minimum
// count. The command does nothing if the group is already in that state or cannot be idle. It stops nothing if the job has
// changed since Eval was created. It returns no value.
type SetIdle struct {
	Group   string
	Idle    bool
	Message string
	// Eval names the job.
	Eval *model.Evaluation
}

func (c *SetIdle) apply(x *tx) (result, error) {
	if c.Eval == nil {
		return nil, model.Errorf(model.CodeInvalid, "stopping or starting an idle group needs an evaluation")
	}
	job := x.Job(c.Eval.Namespace, c.Eval.JobID)
	if job == nil || job.IsIdle(c.Group) == c.Idle {
		return nil, nil
	}
	group := job.Group(c.Group)
	if c.Idle && (!routing.MayIdle(job, group) || job.JobModifyIndex != c.Eval.JobModifyIndex) {
		return nil, nil
	}
	idle := without(job.Idle, c.Group)
	if c.Idle {
		idle = append(idle, c.Group)
	}
	if c.Idle && group.Autoscaled() { // an idle group has no load, so it returns to its minimum count
		job = withCount(job, c.Group, min(group.Count, max(1, int(group.Scaling.Min))))
		x.putCount(job)
	}
	x.putIdle(job, idle)
	if _, err := x.jobResult(job, c.Eval); err != nil {
		return nil, err
	}
	event := &ScaleJob{Group: c.Group, EventOnly: true, Event: &model.ScalingEvent{Message: c.Message}}
	x.putScalingEvent(event, job, int64(group.Count), c.Eval)
	return nil, nil
}

// putIdle sets which groups of a job's current version are idle. Stored versions have no idle groups, so a new version starts
// all of its groups.
func (x *tx) putIdle(job *model.Job, groups []string) {
	next := *x.Job(job.Namespace, job.ID)
	if slices.Equal(next.Idle, groups) {
		return
	}
	next.Idle = nil
	if len(groups) > 0 { // keep nil: an empty list would become nil after a snapshot restore
		next.Idle = groups
	}
	next.ModifyIndex = x.index
	x.Put(&next)
}

func without(groups []string, name string) []string {
	return slices.DeleteFunc(slices.Clone(groups), func(g string) bool { return g == name })
}

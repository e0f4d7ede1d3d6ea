package fsm

import (
	"maps"
	"slices"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
)

// MaxScalingEvents is how many scaling events are kept per group: enough history for an autoscaler, without
// letting one that acts every few seconds fill memory.
const MaxScalingEvents = 20

// ScaleJob sets the count of one group, which creates a new job version if the count differs and the group is not
// autoscaled, and records a scaling event.
//
// With EventOnly it only records the event. Event supplies the message, error flag and metadata, and apply fills in
// the rest; if it is nil, no event is recorded. It fails with not_found for the job, with invalid for an unknown
// group or a count outside its scaling bounds, and with conflict if the quota is exhausted or the check of
// EnforceIndex or IfCount fails. Value: *JobResult.
type ScaleJob struct {
	Namespace      string
	ID             string
	Group          string
	Count          int
	EventOnly      bool // Count is ignored
	EnforceIndex   bool
	JobModifyIndex uint64
	Eval           *model.Evaluation // nil to create no evaluation
	Event          *model.ScalingEvent
	// IfCount, if set, is the count that the group must have.
	IfCount *int `msg:",omitempty"`
}

func (c *ScaleJob) apply(x *tx) (result, error) {
	now := x.Job(c.Namespace, c.ID)
	if now == nil {
		return nil, model.Errorf(model.CodeNotFound, "job %q not found", c.ID)
	}
	if c.EnforceIndex {
		if err := now.CheckModifyIndex(c.JobModifyIndex); err != nil {
			return nil, err
		}
	}
	at := slices.IndexFunc(now.TaskGroups, func(g *model.TaskGroup) bool { return g.Name == c.Group })
	if at < 0 {
		return nil, model.Errorf(model.CodeInvalid, "task group %q specified for scaling does not exist in job", c.Group)
	}
	if count := now.TaskGroups[at].Count; c.IfCount != nil && *c.IfCount != count {
		return nil, model.Errorf(model.CodeConflict, "group %q has been scaled to %d meanwhile", c.Group, count)
	}
	next := now
	eval := c.Eval
	if c.EventOnly {
		eval = nil
	} else {
		if err := now.TaskGroups[at].CheckCount(c.Count); err != nil {
			return nil, err
		}
		var err error
		if next, err = x.scale(now, at, c.Count); err != nil {
			return nil, err
		}
		x.putIdle(next, without(now.Idle, c.Group))
	}
	out, err := x.jobResult(next, eval)
	if err == nil && c.Event != nil {
		x.putScalingEvent(c, next, int64(now.TaskGroups[at].Count), eval)
		if next != now {
			x.noteOrigin(next, now.TaskGroups[at])
		}
	}
	return out, err
}

// scale sets the count of the group at index at, if it differs. That creates a new job version, unless the group is autoscaled.
// It fails if the count exceeds the quota.
func (x *tx) scale(now *model.Job, at, count int) (*model.Job, error) {
	group := now.TaskGroups[at]
	if group.Count == count {
		return now, x.admitQuota(now, now)
	}
	next := withCount(now, group.Name, count)
	if err := x.admitQuota(next, now); err != nil {
		return nil, err
	}
	if group.Autoscaled() {
		x.putCount(next)
		return next, nil
	}
	next.SubmitTime = x.time
	x.putJob(next, now)
	x.carryImages(now)
	x.copySubmission(next, now)
	return next, nil
}

// putScalingEvent records a scaling event, and drops the events of groups that the job no longer has.
func (x *tx) putScalingEvent(c *ScaleJob, job *model.Job, previous int64, eval *model.Evaluation) {
	event := *c.Event
	event.Count, event.EvalID = nil, nil
	event.PreviousCount = previous
	event.Time = uint64(x.time)
	event.CreateIndex = x.index
	if !c.EventOnly {
		event.Count = new(int64(c.Count))
	}
	if eval != nil {
		event.EvalID = new(eval.ID)
	}
	next := &state.ScalingEvents{
		Namespace: job.Namespace, JobID: job.ID, Groups: make(map[string][]*model.ScalingEvent), ModifyIndex: x.index,
	}
	if last := x.ScalingEvents(job.Namespace, job.ID); last != nil {
		next.Origins = last.Origins
		for _, g := range job.TaskGroups {
			if events := last.Groups[g.Name]; len(events) > 0 {
				next.Groups[g.Name] = events
			}
		}
	}
	events := append([]*model.ScalingEvent{&event}, next.Groups[c.Group]...)
	next.Groups[c.Group] = events[:min(len(events), MaxScalingEvents)]
	x.Put(next)
}

// origins returns a copy of the counts that a job's groups had before they were scaled. A nil job has none.
func (x *tx) origins(job *model.Job) map[string]model.CountOrigin {
	out := map[string]model.CountOrigin{}
	if job != nil {
		if row := x.ScalingEvents(job.Namespace, job.ID); row != nil {
			maps.Copy(out, row.Origins)
		}
	}
	return out
}

// putOrigins stores the counts that a job's groups had before they were scaled, if that record has changed.
func (x *tx) putOrigins(job *model.Job, origins map[string]model.CountOrigin) {
	row := x.ScalingEvents(job.Namespace, job.ID)
	if row == nil || maps.Equal(row.Origins, origins) {
		return
	}
	next := *row
	next.Origins, next.ModifyIndex = nil, x.index
	if len(origins) > 0 { // keep nil: an empty map would become nil after a snapshot restore
		next.Origins = origins
	}
	x.Put(&next)
}

// noteOrigin remembers the count that a group had before it was first scaled.
func (x *tx) noteOrigin(job *model.Job, before *model.TaskGroup) {
	origins := x.origins(job)
	if _, known := origins[before.Name]; !known && x.follows(countsKeepOrigin) {
		origins[before.Name] = model.CountOrigin{Count: before.Count, Version: job.Version}
		x.putOrigins(job, origins)
	}
}

// revertOrigins drops the saved pre-scaling counts of the groups whose scaling is undone by reverting the job to the given version.
func (x *tx) revertOrigins(to *model.Job) {
	origins := x.origins(to)
	maps.DeleteFunc(origins, func(group string, o model.CountOrigin) bool {
		return to.Version < o.Version && !to.Group(group).Autoscaled()
	})
	x.putOrigins(to, origins)
}

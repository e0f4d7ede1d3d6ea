package verdict

import (
	"cmp"
	"slices"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/links"
	"github.com/steppe-project/steppe/model/verdict/exits"
)

// This file decides which failures of an instance count against a goal.

// crash returns a failed Progress for an instance that has failed more than the goal tolerates, and otherwise zero.
func (j *judge) crash(a *model.Allocation) Progress {
	f := j.tooMany(a)
	if f == nil {
		return Progress{}
	}
	return Progress{Failed: true, Finding: Finding{Code: Crashed, Cause: a.Name + " has crashed: " + f.Cause()}, Culprit: *f}
}

// tooMany returns the failure of an instance that the goal does not tolerate, or nil. Failures are excused while a service that
// the instance may need is starting, unless they are its last.
func (j *judge) tooMany(a *model.Allocation) *Failure {
	failures := j.failures(a)
	if len(failures) == 0 {
		return nil
	}
	if a.ClientStatus == model.ClientFailed && a.FollowupEvalID == "" && a.NextAllocation == "" {
		return &failures[len(failures)-1]
	}
	excused := j.excusedUntil(a.Job).Add(nodeAhead(a)).UnixNano()
	return j.Tolerance.Exceeded(seq.Select(failures, func(f Failure) bool { return f.Time > excused }))
}

// failures returns those of an instance since the change.
func (j *judge) failures(a *model.Allocation) (list []Failure) {
	for name := range a.TaskStates {
		list = append(list, j.failuresOf(a, name)...)
	}
	slices.SortFunc(list, func(x, y Failure) int { return cmp.Or(cmp.Compare(x.Time, y.Time), cmp.Compare(x.Task, y.Task)) })
	return list
}

func (j *judge) failuresOf(a *model.Allocation, task string) (list []Failure) {
	state := a.TaskStates[task]
	if !seq.Any(exits.Of(state), exits.Exit.IsFailure) { // the usual case
		return nil
	}
	ahead := nodeAhead(a)
	since, asked := j.Since.Add(ahead), j.Asked.Add(ahead)
	from := since
	for e := range exits.Of(state) {
		switch at := time.Unix(0, e.Time); {
		case e.Kind == exits.Requested && at.After(asked): // only the last such request is the change's own
			from = slices.MinFunc([]time.Time{at, since}, time.Time.Compare)
			list = seq.Select(list, func(f Failure) bool { return !time.Unix(0, f.Time).Before(since) })
		case e.IsFailure() && !at.Before(from):
			list = append(list, Failure{e, a, task})
		}
	}
	if len(list) > 0 && exits.FailuresSince(state, from.UnixNano()) > len(list) {
		list = append(list, list[0]) // it stands in for one that the task's events no longer have
	}
	return list
}

// nodeAhead returns by how much the clock of an instance's node is known to be ahead of the servers'. Its old crashes must not pass for new.
func nodeAhead(a *model.Allocation) time.Duration {
	newest := a.ModifyTime
	for _, task := range a.TaskStates {
		newest = max(newest, exits.Newest(task).Time)
	}
	return time.Duration(newest - a.ModifyTime)
}

// excusedUntil returns when the services that a job may need were all steady. Those are the ones that it starts after, and the
// goal's other jobs. One of the latter that fails too is no excuse, or two would excuse each other for ever. A new version is
// excused only by a service that is both: with any other trouble, the earlier version is the better guess.
func (j *judge) excusedUntil(job *model.Job) (until time.Time) {
	own := model.NamespacedID{Namespace: job.Namespace, ID: job.ID}
	if known, ok := j.excuses[own]; ok {
		return known
	}
	needed := seq.Map(links.JobsBefore(j.state, job), func(other *model.Job) model.NamespacedID {
		return model.NamespacedID{Namespace: other.Namespace, ID: other.ID}
	})
	excusing := slices.Concat(needed, j.Jobs)
	if j.Tolerance == NewVersion {
		excusing = seq.Select(needed, func(id model.NamespacedID) bool { return slices.Contains(j.Jobs, id) })
	}
	for _, id := range excusing {
		if other := j.state.Job(id.Namespace, id.ID); id != own && other != nil && other.Type == model.JobTypeService && !other.Stop {
			until = Later(until, j.startingUntil(other, slices.Contains(needed, id)))
		}
	}
	seq.Put(&j.excuses, own, until)
	return until
}

// startingUntil returns when a job's instances that are starting, or have started since the change, are steady. That is far off while
// one does not pass its checks.
func (j *judge) startingUntil(job *model.Job, evenIfItFails bool) (until time.Time) {
	for a := range j.state.AllocsByJob(job.Namespace, job.ID) {
		if a.Terminal() || !j.state.MayServe(a) || !evenIfItFails && len(j.failures(a)) > 0 {
			continue
		}
		switch serving := j.serving(a); {
		case serving.Reaches(Passing):
			until = Later(until, serving.SteadyAt)
			if started, _ := StartedAt(a); started.After(j.Asked) && !HasChecks(a) { // only its last report tells when its port has opened
				until = Later(until, time.Unix(0, a.ModifyTime).Add(LeastHealthyTime))
			}
		case serving.Reaches(Placed):
			return j.now.Add(time.Hour)
		}
	}
	return until
}

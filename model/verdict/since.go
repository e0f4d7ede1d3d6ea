package verdict

import (
	"slices"
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/verdict/exits"
)

// StartedAt returns the time since which all of an allocation's tasks that should run have been running, or false if one is
// not. The result is capped at the time when the servers received the report. It uses the task list of the allocation's own job
// version, since other versions may differ.
func StartedAt(a *model.Allocation) (time.Time, bool) {
	g := a.Job.Group(a.TaskGroup)
	if a.ClientStatus != model.ClientRunning || g == nil {
		return time.Time{}, false
	}
	var since time.Time
	for _, t := range g.Tasks {
		if l := t.Lifecycle; l != nil && (l.Hook == model.HookPoststop || l.Hook == model.HookPoststart && !l.Sidecar) {
			continue
		}
		s := a.TaskStates[t.Name]
		if s == nil {
			return time.Time{}, false
		}
		if (t.Lifecycle == nil || !t.Lifecycle.Sidecar) && s.Successful() {
			continue // the task has finished, and will not run again
		}
		if s.State != model.TaskRunning && !s.Rests() {
			return time.Time{}, false
		}
		since = Later(s.StartedAt, since)
	}
	// The node's clock may be hours off in either direction. Clamp the time between the allocation's placement and
	// the arrival of its last report.
	if placed := time.Unix(0, a.CreateTime).UTC(); !since.IsZero() && since.Before(placed) {
		since = placed
	}
	if told := time.Unix(0, a.ModifyTime).UTC(); since.IsZero() || since.After(told) {
		since = told
	}
	return since, true
}

// StartedTask returns the state of one task of a live instance, if that runs and its start hooks have ended. Otherwise it returns nil.
func StartedTask(a *model.Allocation, name string) *model.TaskState {
	task := a.TaskStates[name]
	isLive := !a.Terminal() && a.ClientStatus == model.ClientRunning
	if !isLive || task == nil || task.State != model.TaskRunning || task.Warming {
		return nil
	}
	return task
}

// maxRecovery is the longest that an instance must run after a crash in order to count as healthy again.
const maxRecovery = time.Minute

// Relapsed reports whether an instance has crashed since its deployment found it healthy, and has not recovered. It has recovered
// once it has run twice as long as before the crash, because min_healthy_time has proved too short for it.
func Relapsed(a *model.Allocation, now time.Time) bool {
	if !a.Healthy() || a.Terminal() {
		return false
	}
	var longest time.Duration
	for _, t := range a.TaskStates {
		for e := range exits.Of(t) {
			if e.IsFailure() && e.Kind != exits.Lost && e.Time > a.DeploymentStatus.Timestamp.UnixNano() {
				longest = max(longest, min(time.Duration(e.Time-e.Began), maxRecovery/2))
			}
		}
	}
	since, runs := StartedAt(a)
	return longest > 0 && (!runs || now.Sub(since) < 2*longest)
}

// PassingSince is like StartedAt, but honours the health_check of an update or migrate block. With "checks", the instance must be
// Passing too, and have no warning that a check's on_update forbids.
func PassingSince(a *model.Allocation, healthCheck string) (time.Time, bool) {
	since, runs := StartedAt(a)
	if !runs || healthCheck != model.HealthCheckChecks {
		return since, runs
	}
	hasUnmet := func(s *model.AllocService) bool {
		return slices.ContainsFunc(s.Checks, func(c *model.CheckState) bool { return c.Unmet })
	}
	if !ofTasks(a).Reaches(Passing) || slices.ContainsFunc(a.Services, hasUnmet) {
		return time.Time{}, false
	}
	return Later(since, checksPassSince(a)), true
}

// checksPassSince returns the last change of a check that counts, or zero if there is no such check.
func checksPassSince(a *model.Allocation) (since time.Time) {
	for _, s := range a.Services {
		for _, c := range s.Checks {
			if !c.Ignored { // cap at the report's time, since the node's clock may be ahead
				since = Later(since, time.Unix(0, min(c.Since, a.ModifyTime)).UTC())
			}
		}
	}
	return since
}

// HasChecks reports whether an instance has reported a check that counts.
func HasChecks(a *model.Allocation) bool { return !checksPassSince(a).IsZero() }

// Later returns the later of two times.
func Later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

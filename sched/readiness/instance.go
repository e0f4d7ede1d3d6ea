package readiness

import (
	"cmp"
	"maps"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/verdict"
	"github.com/steppe-project/steppe/sched/reconcile"
)

// meets reports whether an instance that should be running meets a condition. If not, it returns when it will if
// nothing changes, or zero for never. Canaries only count in system jobs, where they replace the regular instance
// instead of running next to it.
func (r *reader) meets(a *model.Allocation, job *model.Job, g *model.TaskGroup, condition string, present bool) (bool, time.Time) {
	if r.confirmed != nil {
		return r.runsAgain(a, job, g, condition)
	}
	if a.IsCanary() && job.Type != model.JobTypeSystem || (present || a.ClientTerminal()) && outdated(a, job) {
		return false, time.Time{}
	}
	switch condition {
	case model.ConditionStarted:
		return a.ClientStatus == model.ClientRunning || finished(a, job) || a.Completed(), time.Time{}
	case model.ConditionCompleted:
		return finished(a, job), time.Time{}
	}
	at, ok := HealthyAt(a, job, g)
	if !ok || at.After(r.now) {
		return false, at
	}
	return true, time.Time{}
}

// isOwed reports whether a sysbatch job's work on a node is in doubt, or was cut short. No other node does that work, so it counts
// until the node has done it, or is deleted.
func (r *reader) isOwed(a *model.Allocation, job *model.Job) bool {
	if job.Type != model.JobTypeSysbatch || r.confirmed != nil || r.state.Node(a.NodeID) == nil {
		return false
	}
	if !a.Terminal() {
		return a.ClientStatus == model.ClientUnknown
	}
	cutShort := a.ClientStatus == model.ClientLost || a.DesiredStatus == model.DesiredEvict || a.DesiredDescription == reconcile.DescMigrating
	return cutShort && a.JobVersion == job.Version
}

// outdated reports whether an instance would be replaced to run the job's present version.
func outdated(a *model.Allocation, job *model.Job) bool {
	return a.JobVersion != job.Version && reconcile.Changed(a.Job, job, a.TaskGroup)
}

// finished reports whether an instance of a batch job has completed successfully.
func finished(a *model.Allocation, job *model.Job) bool {
	if !job.RunsToCompletion() || a.ClientStatus != model.ClientComplete {
		return false
	}
	return !seq.Any(maps.Values(a.TaskStates), func(t *model.TaskState) bool { return t != nil && t.Failed })
}

// HealthyAt returns when an instance became healthy, or will if nothing changes. It returns false if that is
// unknown or the instance is unhealthy. If its deployment recorded a verdict, that is used. If it has no deployment
// or no verdict, health follows from how long all of its tasks have been running.
func HealthyAt(a *model.Allocation, job *model.Job, g *model.TaskGroup) (time.Time, bool) {
	since, runs, u := runsSince(a, job, g)
	switch {
	case !runs || a.Unhealthy():
		return time.Time{}, false
	case a.Healthy():
		return time.Time{}, true
	case a.DeploymentID == "":
		return since.Add(u.MinHealthyTime), true
	case u.HealthCheck == model.HealthCheckManual:
		return time.Time{}, false
	}
	return since.Add(max(u.MinHealthyTime, u.HealthyDeadline)), true
}

// runsSince returns since when all tasks of an instance have been running and passing their checks, or false if one
// is not. It also returns the update strategy that defines health for the instance.
func runsSince(a *model.Allocation, job *model.Job, g *model.TaskGroup) (time.Time, bool, *model.UpdateStrategy) {
	if own := reconcile.Find(a.Job, g.Name); own != nil {
		g = own
	}
	u := cmp.Or(g.Update, job.Update)
	if u == nil {
		u = model.NewUpdateStrategy()
	}
	since, runs := verdict.PassingSince(a, u.HealthCheck)
	return since, runs, u
}

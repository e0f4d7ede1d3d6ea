package readiness

import (
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sched/reconcile"
)

// meets tells whether an instance that the servers want meets a condition, and if not,
// when it will should nothing happen; zero for never. A canary does not count beside the
// instance of its name; of a system job it stands in the place of one.
func (r *reader) meets(a *model.Allocation, job *model.Job, g *model.TaskGroup, condition string, present bool) (bool, time.Time) {
	if r.again != nil {
		return r.runsAgain(a, job, g, condition)
	}
	if a.IsCanary() && job.Type != model.JobTypeSystem || (present || a.ClientTerminal()) && outdated(a, job) {
		return false, time.Time{}
	}
	switch condition {
	case model.ConditionStarted:
		return a.ClientStatus == model.ClientRunning || finished(a, job), time.Time{}
	case model.ConditionCompleted:
		return finished(a, job), time.Time{}
	}
	at, ok := HealthyAt(a, job, g)
	if !ok || at.After(r.now) {
		return false, at
	}
	return true, time.Time{}
}

// outdated tells whether an instance would be replaced to run the job's present version.
func outdated(a *model.Allocation, job *model.Job) bool {
	return a.JobVersion != job.Version && reconcile.Changed(a.Job, job, a.TaskGroup)
}

// finished tells whether an instance of a batch job has done its work.
func finished(a *model.Allocation, job *model.Job) bool {
	if !ends(job) || a.ClientStatus != model.ClientComplete {
		return false
	}
	for _, t := range a.TaskStates {
		if t != nil && t.Failed {
			return false
		}
	}
	return true
}

// ends tells whether the instances of a job are meant to end.
func ends(job *model.Job) bool {
	return job.Type == model.JobTypeBatch || job.Type == model.JobTypeSysbatch
}

// HealthyAt is since when an instance does well, or when it will should nothing happen;
// false when nobody knows. The word of its deployment counts, where there was one. A
// deployment that ended before it was spoken, and an instance that came without one,
// leave it to the time that all of its tasks run.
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

// runsSince is since when all tasks of an instance run and pass their checks, false when one
// does not, and what its group says of health.
func runsSince(a *model.Allocation, job *model.Job, g *model.TaskGroup) (time.Time, bool, *model.UpdateStrategy) {
	if own := reconcile.Find(a.Job, g.Name); own != nil {
		g = own
	}
	u := g.Update
	if u == nil {
		u = job.Update
	}
	if u == nil {
		u = model.NewUpdateStrategy()
	}
	since, runs := reconcile.PassingSince(a, u.HealthCheck)
	return since, runs, u
}

package verdict

import (
	"cmp"
	"iter"
	"slices"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/standing"
)

// This file has the rules that go by the health which a deployment records once for each of its instances.

// ProvenAt returns when its deployment found an instance healthy, by its node's clock, or false if none has.
func ProvenAt(a *model.Allocation) (time.Time, bool) {
	if !a.Healthy() {
		return time.Time{}, false
	}
	return a.DeploymentStatus.Timestamp, true
}

// IsProven reports whether an instance that has not ended was found healthy by its deployment.
func IsProven(a *model.Allocation) bool { return a.Healthy() && !a.Terminal() }

// IsRejected reports whether an instance that has not ended was found unhealthy by its deployment.
func IsRejected(a *model.Allocation) bool { return a.Unhealthy() && !a.Terminal() }

// HealthyAt returns when an instance became healthy, or will if nothing changes. It returns false if that is
// unknown or the instance is unhealthy. If its deployment recorded a verdict, that is used. If it has no deployment
// or no verdict, health follows from how long all of its tasks have been running.
func HealthyAt(a *model.Allocation, job *model.Job, g *model.TaskGroup) (time.Time, bool) {
	u := UpdateOf(a, job, g)
	switch since, runs := PassingSince(a, u.HealthCheck); {
	case !runs || a.Unhealthy():
		return time.Time{}, false
	case a.Healthy():
		return time.Time{}, true
	case a.DeploymentID == "":
		return since.Add(u.MinHealthyTime), true
	case u.HealthCheck == model.HealthCheckManual:
		return time.Time{}, false
	default:
		return since.Add(max(u.MinHealthyTime, u.HealthyDeadline)), true
	}
}

// UpdateOf returns the update strategy that defines health for an instance of a job's group: that of its own version, if it has one.
func UpdateOf(a *model.Allocation, job *model.Job, g *model.TaskGroup) *model.UpdateStrategy {
	if u := cmp.Or(cmp.Or(a.Job.Group(g.Name), g).Update, job.Update); u != nil {
		return u
	}
	return model.NewUpdateStrategy()
}

// Works reports whether a service has an instance that runs, or would start one for a request.
func Works(s Jobs, job *model.Job) bool {
	runs := func(a *model.Allocation) bool {
		_, started := StartedAt(a)
		return started && !a.Terminal() && !a.Unhealthy()
	}
	return !job.Stop && !apps.RunsOnce(job) && (job.AllIdle() || seq.Any(s.AllocsByJob(job.Namespace, job.ID), runs))
}

// IsPromising reports whether an instance serves, or is starting without a fault so far.
func IsPromising(nodes Nodes, a *model.Allocation, now time.Time) bool {
	serving := Instance(nodes, a, now)
	return serving.Reaches(Placed) && !serving.Fails() && !a.Unhealthy()
}

// RunsSince reports whether an instance has run without a break since a time.
func RunsSince(a *model.Allocation, since int64) bool {
	for _, task := range a.TaskStates {
		if task.State == model.TaskPending && !task.StartedAt.IsZero() || task.StartedAt.After(time.Unix(0, since)) {
			return false
		}
	}
	return !a.Terminal() && a.ClientStatus == model.ClientRunning
}

// Culprit returns the instance that best explains why a deployment has failed, and the cause. It returns nil if none does.
func Culprit(allocs iter.Seq[*model.Allocation], d *model.Deployment) (culprit *model.Allocation, cause string) {
	for a := range allocs {
		// One that was marked unhealthy explains the failure better than one that has only just started.
		if a.Healthy() || culprit != nil && (culprit.Unhealthy() || !a.Unhealthy()) {
			continue
		}
		if why := standing.Trouble(a, d.CreateTime); why != "" {
			culprit, cause = a, why
		}
	}
	return culprit, cause
}

// HasCriticalService reports whether any service of an instance is critical, also while the instance is told to stop.
func HasCriticalService(a *model.Allocation) bool {
	return slices.ContainsFunc(a.Services, func(s *model.AllocService) bool { return s.Status == model.CheckCritical })
}

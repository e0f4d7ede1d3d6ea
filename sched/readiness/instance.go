package readiness

import (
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
	case conditionPassing:
		return verdict.Instance(r.state, a, r.now).Reaches(verdict.Passing), time.Time{}
	}
	at, ok := verdict.HealthyAt(a, job, g)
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

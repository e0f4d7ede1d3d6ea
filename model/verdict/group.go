package verdict

import (
	"fmt"
	"iter"
	"maps"
	"math"
	"slices"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

// Jobs is the part of the state that the verdicts on groups and jobs need.
type Jobs interface {
	Nodes
	Job(namespace, id string) *model.Job
	Alloc(id string) *model.Allocation
	AllocsByJob(namespace, id string) iter.Seq[*model.Allocation]
	// MayServe is false for the replica of a database.
	MayServe(*model.Allocation) bool
}

// Wanted returns how many instances a group needs in order to serve in full. A pair serves while its primary does.
func Wanted(job *model.Job, g *model.TaskGroup) int {
	switch {
	case job.Stop || job.IsIdle(g.Name):
		return 0
	case apps.Replicated(job):
		return min(g.Count, 1)
	}
	return g.Count
}

// Desired returns how many instances of a job should run.
func Desired(job *model.Job) (count int) {
	for _, g := range job.TaskGroups {
		if !job.Stop && !job.IsTemplate() && !job.IsIdle(g.Name) {
			count += g.Count
		}
	}
	return count
}

// Job says why a service job lacks an instance at a level, not counting those on one node. Other jobs lack none.
func Job(s Jobs, job *model.Job, level Level, exceptNode string, now time.Time) Finding {
	return ofGroups(s, job, math.MaxInt, level, exceptNode, now)
}

// Outage says why a group of a service job has no instance at all that serves.
func Outage(s Jobs, job *model.Job, now time.Time) Finding {
	return ofGroups(s, job, 1, Passing, "", now)
}

// ofGroups asks each group for its wanted instances, or for enough if that is fewer.
func ofGroups(s Jobs, job *model.Job, enough int, level Level, exceptNode string, now time.Time) Finding {
	if job.Type != model.JobTypeService {
		return Finding{}
	}
	for _, g := range job.TaskGroups {
		counts := func(a *model.Allocation) bool {
			return a.TaskGroup == g.Name && a.NodeID != exceptNode && s.MayServe(a)
		}
		if f := lacks(s, job, min(enough, Wanted(job, g)), level, now, counts); f.Code != "" {
			return f
		}
	}
	return Finding{}
}

// NeedsReplacement reports whether an instance of a service has been stopped since a time, and had worked or has a disk to hand over.
func NeedsReplacement(a *model.Allocation, since time.Time) bool {
	if a.Job == nil || a.Job.Type != model.JobTypeService || !a.ServerTerminal() || a.IsCanary() || time.Unix(0, a.ModifyTime).Before(since) {
		return false
	}
	if disk := groupOf(a).EphemeralDisk; disk != nil && disk.Migrate {
		return true
	}
	return hasStarted(a) && !a.Unhealthy() && a.ClientStatus != model.ClientFailed
}

func hasStarted(a *model.Allocation) bool {
	return seq.Any(maps.Values(a.TaskStates), func(t *model.TaskState) bool { return t != nil && !t.StartedAt.IsZero() })
}

// IsUnbegun reports whether a run is still wanted, and none of its tasks has ever started.
func IsUnbegun(s Jobs, run *model.Job) bool {
	return !run.Stop && run.Status != model.JobStatusDead && !seq.Any(s.AllocsByJob(run.Namespace, run.ID), hasStarted)
}

// Replacement says why no other instance serves in the place of one that has left its node. It finds nothing if the job wants none.
func Replacement(s Jobs, old *model.Allocation, now time.Time) Finding {
	job := s.Job(old.Namespace, old.JobID)
	g := job.Group(old.TaskGroup)
	switch {
	case g == nil || job.Type != model.JobTypeService:
		return Finding{}
	case apps.Replicated(job):
		return Job(s, job, Passing, old.NodeID, now)
	case old.Index() >= Wanted(job, g):
		return Finding{}
	}
	if next := s.Alloc(old.NextAllocation); next != nil && Instance(s, next, now).Reaches(Passing) {
		return Finding{} // the usual case, without a search of the whole job
	}
	return lacks(s, job, 1, Passing, now, func(a *model.Allocation) bool { return a.Name == old.Name && a.ID != old.ID })
}

// Releases is the part of the state that Returns needs.
type Releases interface {
	Jobs
	WatchedReleases() iter.Seq[*apps.Record]
}

// Returns reports whether an instance that withdraws a service is being replaced or restarted, so that requests may wait for
// the next one. A node withdraws services before it stops a task, so one whose tasks have already ended has crashed. That counts
// only while a release is watched, because the earlier one then comes back.
func Returns(s Releases, withdrawn *model.ServiceRegistration) bool {
	a, job := s.Alloc(withdrawn.AllocID), s.Job(withdrawn.Namespace, withdrawn.JobID)
	if a == nil || job == nil {
		return false
	}
	g := job.Group(a.TaskGroup)
	if g == nil || Wanted(job, g) == 0 {
		return false
	}
	watchesJob := func(r *apps.Record) bool {
		return r.Namespace == job.Namespace && r.Work != nil && slices.Contains(r.Work.Watched, job.ID)
	}
	return a.ServerTerminal() || Reported(a).Reaches(Started) || seq.Any(s.WatchedReleases(), watchesJob)
}

// lacks says why fewer than want of some instances have a level. It blames the newest allocation that falls short.
func lacks(s Jobs, job *model.Job, want int, level Level, now time.Time, counts func(*model.Allocation) bool) Finding {
	serving := map[string]bool{}
	var short []Serving
	for a := range s.AllocsByJob(job.Namespace, job.ID) {
		if !counts(a) || a.ServerTerminal() {
			continue
		}
		if v := Instance(s, a, now); v.Reaches(level) || a.Completed() {
			serving[a.Name] = true
		} else {
			short = append(short, v)
		}
	}
	if len(serving) >= want {
		return Finding{}
	}
	var blamed Serving
	for _, v := range short {
		if !serving[v.alloc.Name] && (blamed.alloc == nil || v.alloc.CreateIndex > blamed.alloc.CreateIndex) {
			blamed = v
		}
	}
	if blamed.alloc != nil {
		return blamed.Finding()
	}
	return notPlaced(job)
}

func notPlaced(job *model.Job) Finding {
	return Finding{Code: Missing, Cause: fmt.Sprintf("an instance of %s is not placed", job.ID), Cure: explain(job.Namespace, job.ID)}
}

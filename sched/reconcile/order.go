package reconcile

import (
	"slices"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/links"
	"github.com/steppe-project/steppe/model/verdict"
)

// MaxStopStage limits how long a group of a stopped job keeps running while it waits for its dependent groups to stop. It
// counts from their stop or their last status update. The limit keeps one hung group from holding up the rest of the job.
const MaxStopStage = 5 * time.Minute

// deferForDependencies removes the new placements of a group that is waiting for its dependencies. Replacements are
// kept, except those of instances that failed under an older version, which count as an update.
func (r *reconciler) deferForDependencies(out *Group) {
	if r.in.Waits[out.Group.Name] != ToStart {
		return
	}
	all := len(out.Places)
	out.Places = slices.DeleteFunc(out.Places, func(p Place) bool { return p.Previous == nil || p.Stop != nil && p.Stop.Description == DescUpdating })
	out.Deferred += all - len(out.Places)
}

// stopAll stops every allocation of a stopped or purged job, dependents before their dependencies. Allocations that
// have already ended are marked as stopped too, so that they are ignored if the job runs again.
func (r *reconciler) stopAll() {
	needed := r.needed()
	r.endGroups(r.byGroup(), DescStopped, func(group string) bool { _, later := needed[group]; return !later })
	for _, a := range r.in.Allocs {
		at, later := needed[a.TaskGroup]
		switch {
		case !later:
		case a.ClientTerminal() && !a.ServerTerminal():
			r.stop(Stop{Alloc: a, Description: DescStopped})
		case !a.Terminal() && !moving(a) && (r.lost(a) == "" || r.defersLoss(a)):
			if gone := r.goneAt(a); gone.After(r.in.Now) {
				r.reevaluateAt(gone) // the allocation keeps running if its node returns before then
			}
			r.out.Later = append(r.out.Later, Followup{Alloc: a, At: at, Description: DescNeeded})
		default:
			r.end(a, DescStopped)
		}
	}
}

// needed returns the groups of a stopped job that must keep running because their dependents have not stopped yet,
// each with the deadline of that wait.
func (r *reconciler) needed() map[string]time.Time {
	job := r.in.Job
	for _, a := range r.in.Allocs {
		if a.Job != nil && r.in.Job == nil && (job == nil || a.Job.Version > job.Version) {
			job = a.Job // the job is purged, so use the newest version that an allocation has
		}
	}
	out := make(map[string]time.Time)
	if at := r.stopsBy(r.in.Dependents); at.After(r.in.Now) {
		for _, a := range r.in.Allocs {
			out[a.TaskGroup] = at
		}
	}
	if !links.HasStated(job) {
		return out
	}
	for _, g := range job.TaskGroups {
		at := r.stopsBy(seq.Select(r.in.Allocs, func(a *model.Allocation) bool { return a.TaskGroup == g.Name }))
		if !at.After(r.in.Now) {
			continue
		}
		for name := range links.GroupsBefore(job, g.Name) {
			out[name] = verdict.Later(out[name], at)
		}
	}
	return out
}

// stopsBy returns the deadline for some instances to stop, or zero if all have ended.
func (r *reconciler) stopsBy(allocs []*model.Allocation) time.Time {
	var at time.Time
	for _, a := range allocs {
		if a.ClientTerminal() || r.lost(a) != "" {
			continue
		}
		since := r.in.Now
		if a.ServerTerminal() {
			since = time.Unix(0, a.ModifyTime)
		}
		at = verdict.Later(at, since.Add(MaxStopStage).UTC())
	}
	return at
}

package reconcile

import (
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/verdict"
)

const (
	// minRollWait is the minimum time between two evaluations of a rolling update, so that a short min_healthy_time
	// does not cause a busy loop.
	minRollWait = time.Second
	// rollGrace is added to the wait for a replacement that has not started yet. Most start within this time, so a
	// single evaluation at the end of min_healthy_time is enough.
	rollGrace = 500 * time.Millisecond
	// relapseWait is the time between two looks at an instance that has crashed after it was healthy. Its recovery causes no evaluation.
	relapseWait = 5 * time.Second
)

// rollout is the rolling update of one group: it replaces outdated instances a few at a time.
type rollout struct {
	*reconciler
	group        *model.TaskGroup
	onNode       bool                // each replacement is placed on the node of the instance that it replaces
	mode         mode                // what gates the next step
	mixed        bool                // the group has instances of an older version
	unrestorable bool                // an all-or-nothing group that cannot be completed on its old version
	moves        int                 // instances that are being migrated in this evaluation
	old          []*model.Allocation // outdated instances to replace
	template     *model.Allocation   // while the update is halted, missing instances get this one's job version
	unhealthy    int                 // instances of the current version that are not healthy yet
	incoming     int                 // missing instances that this evaluation places with the current version
	starting     bool                // an unhealthy instance has not started yet
	paused       bool                // an instance of the current version has failed
	broken       bool                // an instance has failed and will not be rescheduled
	canaries     int                 // canaries that a system job still needs; they replace old instances
	healthyAt    time.Time           // when the last of the running instances will count as healthy
}

// update returns the group's update strategy, or nil if all instances are replaced at once, as for batch jobs and all-or-nothing groups.
func (r *rollout) update() *model.UpdateStrategy {
	if r.batch || r.group.Gang != nil {
		return nil
	}
	u := r.group.Update
	if u == nil {
		u = r.in.Job.Update
	}
	if u == nil || u.MaxParallel <= 0 {
		return nil
	}
	return u
}

// observe records the health of a live instance of the current version.
func (r *rollout) observe(a *model.Allocation) {
	u := r.update()
	if u == nil {
		return
	}
	if r.mode != byTime {
		r.recordHealth(a)
		return
	}
	started, ok := verdict.PassingSince(a, u.HealthCheck)
	at := started.Add(max(u.MinHealthyTime, r.stagger(u)))
	if ok && !at.After(r.in.Now) {
		return
	}
	r.unhealthy++
	if a.RescheduleTracker != nil && len(a.RescheduleTracker.Events) > 0 {
		r.paused = true // the allocation replaces a failed instance
	}
	if !ok {
		r.starting = true
	} else if at.After(r.healthyAt) {
		r.healthyAt = at
	}
}

// noteOldVersion records an instance of an older job version, and ignores nil. While the update is halted, missing instances
// are placed with the newest such version. That does not apply to all-or-nothing groups, whose instances are placed together.
func (r *rollout) noteOldVersion(a *model.Allocation) {
	if a == nil {
		return
	}
	r.mixed = true
	if r.group.Gang == nil && r.resumable(a) && (r.template == nil || a.JobVersion > r.template.JobVersion) {
		r.template = a
	}
}

// countIncoming counts the placements that start missing instances with the current job version. They count
// against max_parallel because they are not healthy yet. Migrations are left out, as they are counted separately.
func countIncoming(places []Place) int {
	n := 0
	for i := range places {
		if p := &places[i]; !p.OldVersion && !p.Canary && (p.Stop == nil || p.Stop.Description != DescMigrating) {
			n++
		}
	}
	return n
}

// limitWithIncoming returns how many outdated instances may be replaced if all placements of missing instances
// succeed. most is max_parallel. Only placements that succeed count against it, so more replacements become
// possible when some fail: lacking[i] is the number of placements that must fail before extra replacement i is
// allowed.
func (r *rollout) limitWithIncoming(most int, room func(most int) int) (limit int, lacking []int) {
	limit = room(most - r.incoming)
	for n := max(1, r.incoming-most+1); n <= r.incoming; n++ {
		for room(most-r.incoming+n)-limit > len(lacking) {
			lacking = append(lacking, n)
		}
	}
	return limit, lacking
}

// replace adds as many replacements as max_parallel allows, and schedules another evaluation if outdated instances
// remain. It returns how many of the replacements are spares, which are only used if other placements fail (see
// Place.SpareAfter).
func (r *rollout) replace(out *Group) (spares int) {
	limit := len(r.old)
	var lacking []int // for each extra replacement, how many placements must fail first
	u := r.update()
	switch {
	case r.in.Waits[r.group.Name] == ToUpdate:
		out.Deferred += len(r.old)
		limit = 0
	case r.pulling():
		limit = 0
	case u == nil && r.mode != halted:
	case r.paused || r.mode == halted && r.canaries <= 0:
		limit = 0
	case r.mode == halted:
		limit = min(r.replaceable(r.ranks(), u.MaxParallel), r.canaries)
	case r.mode == byHealth:
		count := r.ranks()
		limit, lacking = r.limitWithIncoming(u.MaxParallel, func(most int) int { return r.replaceable(count, most) })
	default:
		limit, lacking = r.limitWithIncoming(u.MaxParallel, func(most int) int { return max(0, min(len(r.old), most-r.unhealthy)) })
	}
	for i, a := range r.old {
		if i >= limit+len(lacking) {
			out.Ignored++
			continue
		}
		p := Place{Index: max(0, a.Index()), Previous: a, Stop: &Stop{Alloc: a, Description: DescUpdating}, FreesPrevious: true}
		if i >= limit {
			p.SpareAfter = lacking[i-limit]
		}
		if r.onNode {
			p.Index = 0
			p.NodeID = a.NodeID
			p.Canary = r.mode == halted
		}
		out.Places = append(out.Places, p)
	}
	switch {
	case u == nil || limit == len(r.old):
		return len(lacking)
	case r.mode != byTime: // health changes trigger an evaluation; only a system job's stagger needs a timer
		if (r.mode == byHealth || limit < r.canaries) && !r.paused && !r.healthyAt.IsZero() {
			out.NextStep = verdict.Later(r.healthyAt, r.in.Now.Add(minRollWait))
		}
		return len(lacking)
	}
	// Instances that wait for capacity need no timer: their blocked evaluation wakes the job.
	soon := r.in.Now.Add(max(u.MinHealthyTime, r.stagger(u)) + rollGrace)
	at := r.healthyAt
	if r.starting {
		at = verdict.Later(at, soon)
	}
	if !at.IsZero() {
		out.NextStep = verdict.Later(at, r.in.Now.Add(minRollWait))
	}
	out.NextStepIfPlaced = verdict.Later(verdict.Later(at, soon), r.in.Now.Add(minRollWait))
	return len(lacking)
}

// stagger returns how long a system job waits between two steps of its update.
func (r *rollout) stagger(u *model.UpdateStrategy) time.Duration {
	if r.onNode {
		return u.Stagger
	}
	return 0
}

// HealthyBy returns the deadline for an unhealthy instance to become healthy. It is counted from the placement or,
// if the instance was healthy before, from the end of that healthy run. enough is how long a task must have run to
// count as healthy.
func HealthyBy(a *model.Allocation, enough, deadline time.Duration) time.Time {
	return verdict.Later(time.Unix(0, a.CreateTime), lastHealthyExit(a, enough)).UTC().Add(deadline + a.StartAllowance())
}

// lastHealthyExit returns when a task of the instance last exited after running long enough to count as healthy, or
// zero if none did. It only sees the retained task events, so a crash loop eventually pushes such an exit out of
// view.
func lastHealthyExit(a *model.Allocation, enough time.Duration) time.Time {
	var last time.Time
	for _, t := range a.TaskStates {
		var started int64
		for _, e := range t.Events {
			switch {
			case e.Type == model.EventStarted:
				started = e.Time
			case e.Type == model.EventTerminated && started > 0 && e.Time-started >= int64(enough):
				last = verdict.Later(last, time.Unix(0, e.Time))
			}
		}
	}
	return last
}

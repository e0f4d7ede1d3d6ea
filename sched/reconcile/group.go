package reconcile

import (
	"cmp"
	"maps"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

// slot holds the allocations of one instance name, such as web[2]. Only the first field that is set is acted on.
type slot struct {
	live         *model.Allocation // pending or running on a node that is up
	done         *model.Allocation // completed batch instance
	fenced       *model.Allocation // its node is down, and the allocation may still be running there
	migrating    *model.Allocation // is asked to move, and runs until its replacement can be placed, or serves
	failed       *model.Allocation // ended by itself, and has not been replaced yet
	gone         *model.Allocation // lost or migrated, and needs a replacement
	disconnected *model.Allocation // status unknown: its node is down, but may come back
	stopped      *model.Allocation // was stopped on purpose, and has left its sticky disk for the next one
}

// group reconciles a group of a service or batch job.
func (r *reconciler) group(g *model.TaskGroup, allocs []*model.Allocation) *Group {
	out := &Group{Group: g}
	roll := r.newRollout(g)
	slots, canaries := make([]slot, roll.slotCount(allocs)), make([]slot, roll.desiredCanaries())
	for _, a := range allocs {
		switch {
		case !a.IsCanary():
			r.classify(out, slots, a)
		case roll.awaitsPromotion() && a.DeploymentID == r.deployment.ID:
			r.classify(out, canaries, a)
		default:
			r.end(a, DescNotPromoted)
		}
	}
	roll.unrestorable = g.Gang != nil && roll.cannotRestoreGang(slots)
	for i := range slots {
		r.handOver(out, &slots[i])
		roll.noteOldVersion(slots[i].older(roll))
	}
	for i := range canaries {
		r.canary(out, roll, i, &canaries[i])
	}
	held := r.holdBack(out, slots)
	for i := range slots {
		if held == nil || !held[i] {
			r.reconcileSlot(out, roll, i, &slots[i])
		}
	}
	r.deferForDependencies(out)
	roll.incoming = countIncoming(out.Places)
	fresh := len(out.Places)
	spares := roll.replace(out)
	r.gang(out, roll, slots, allocs)
	out.Counts.Place += uint64(fresh) - out.Counts.Migrate - out.Counts.Canary
	out.Counts.InPlaceUpdate = uint64(len(out.InPlace))
	out.Counts.DestructiveUpdate = uint64(len(out.Places) - fresh - spares)
	out.Counts.Ignore = uint64(out.Ignored + spares)
	return out
}

// older returns this instance's allocation if it has an older job version that the instance will stay on, or else nil. An ended
// allocation that the current version replaces does not count; otherwise this evaluation would skip placements that the next
// one makes.
func (s *slot) older(roll *rollout) *model.Allocation {
	for _, a := range []*model.Allocation{s.live, s.fenced} {
		if a != nil {
			return only(a, roll.outdated(a))
		}
	}
	for _, a := range []*model.Allocation{s.migrating, s.failed, s.gone} {
		if a != nil {
			return only(a, roll.keepsOldVersion(a))
		}
	}
	if a := s.disconnected; a != nil {
		return only(a, roll.keepsOldVersion(a) || roll.outdated(a) && roll.waitsFor(roll.group, a))
	}
	return nil
}

func only(a *model.Allocation, yes bool) *model.Allocation {
	if yes {
		return a
	}
	return nil
}

// reconcileSlot decides what to do with one instance name of a group.
func (r *reconciler) reconcileSlot(out *Group, roll *rollout, i int, s *slot) {
	if s.fenced != nil && (s.live != nil || s.done != nil) {
		r.end(s.fenced, "") // the instance has another allocation, so do not wait for the lost one
	}
	if s.migrating != nil && s.live != nil {
		r.end(s.migrating, DescMigrating)
	}
	if s.live != nil && s.done != nil && out.Group.DisconnectPolicy().Keeps() {
		r.stop(Stop{Alloc: s.live, Description: DescDone, Next: s.done.ID})
		out.Counts.Stop++
		s.live = nil
	}
	switch {
	case s.live != nil:
		r.keep(out, roll, s.live)
	case s.done != nil:
		out.Ignored++
	case r.hadItsRun(s):
		for _, a := range []*model.Allocation{s.fenced, s.migrating} {
			if a != nil {
				r.end(a, DescMigrating)
			}
		}
		if a := s.disconnected; a != nil && !r.waitsFor(out.Group, a) {
			r.end(a, DescLost)
		}
		out.Ignored++
	case s.fenced != nil:
		if r.current(s.fenced) || unproven(s.fenced) {
			roll.unhealthy++ // counts like an instance that has not started yet
		}
		r.awaitFence(out, s.fenced)
	case s.migrating != nil:
		roll.moves++
		out.Counts.Migrate++
		out.Places = append(out.Places, roll.successorOf(s.migrating))
	case s.failed != nil:
		r.replaceFailed(out, roll, i, s.failed)
	case s.gone != nil:
		p := Place{Index: i, Previous: s.gone, OldVersion: roll.keepsOldVersion(s.gone)}
		if moving(s.gone) {
			out.Counts.Migrate++
		}
		if s.gone.RescheduleTracker != nil && (p.OldVersion || !r.outdated(s.gone)) {
			p.Tracker = s.gone.RescheduleTracker
		}
		out.Places = append(out.Places, p)
	case s.disconnected != nil:
		r.reconcileDisconnected(out, roll, i, s.disconnected)
	case roll.placesNewVersion():
		out.Places = append(out.Places, Place{Index: i, Previous: s.stopped})
	case roll.template != nil && (out.Group.Autoscaled() || i < groupOf(roll.template, out.Group).Count): // use the same version as the other instances
		out.Places = append(out.Places, Place{Index: i, OldVersion: true, Template: roll.template})
	}
}

// hadItsRun reports whether an instance that runs at most once has an allocation that would be replaced, and may have started.
func (r *reconciler) hadItsRun(s *slot) bool {
	a := cmp.Or(s.fenced, s.migrating, s.gone, s.disconnected)
	if a == nil || !apps.AtMostOnce(r.in.Job) || r.outdated(a) {
		return false
	}
	if !a.ClientTerminal() || a.ClientStatus == model.ClientLost {
		return true
	}
	return seq.Any(maps.Values(a.TaskStates), func(t *model.TaskState) bool { return !t.StartedAt.IsZero() })
}

// awaitFence delays the replacement of an allocation on a lost node until it has certainly stopped, and schedules
// an evaluation for that time.
func (r *reconciler) awaitFence(out *Group, a *model.Allocation) {
	if a.ServerTerminal() {
		r.end(a, "") // only marks it as lost
	}
	out.Ignored++
	r.out.Later = append(r.out.Later, Followup{Alloc: a, At: r.goneAt(a), Description: DescFenced})
}

// canary reconciles one canary instance of a group that awaits promotion.
func (r *reconciler) canary(out *Group, roll *rollout, i int, s *slot) {
	before := len(out.Places)
	switch {
	case s.live != nil || s.done != nil || s.fenced != nil || s.migrating != nil || s.failed != nil || s.gone != nil || s.disconnected != nil:
		r.reconcileSlot(out, roll, i, s)
	case r.deployment.Status == model.DeploymentRunning:
		out.Places = append(out.Places, Place{Index: i})
		out.Counts.Canary++
	}
	for p := before; p < len(out.Places); p++ {
		out.Places[p].Canary = true
	}
}

// classify files an allocation under its instance according to its state (live, failed, done and so on), or stops it. It must
// be called for the oldest allocation first.
func (r *reconciler) classify(out *Group, slots []slot, a *model.Allocation) {
	i := a.Index()
	wanted := i >= 0 && i < len(slots)
	if wanted && slots[i].done != nil && r.outdated(a) {
		slots[i].done = nil // another version has run since, so the work must be done again
	}
	switch {
	case wanted && a.NextAllocation == "" && stopUnconfirmed(a) && r.mayStillRun(a):
		r.setFenced(&slots[i], a)
	case a.ServerTerminal():
		r.end(a, "")
		if wanted && a.NextAllocation == "" && NeedsReplacement(a) {
			slots[i].gone = a
		} else if wanted && LeavesDisk(a, r.in.Job) {
			slots[i].stopped = a
		}
	case a.ClientStatus == model.ClientComplete && r.batch:
		if wanted && !r.outdated(a) {
			slots[i].done = a
		}
	case a.Completed():
		if wanted && a.Job.JobModifyIndex == r.in.Job.JobModifyIndex {
			slots[i].done = a
		}
	case a.ClientStatus == model.ClientLost:
		if wanted && a.NextAllocation == "" {
			slots[i].gone = a
		}
	case a.ClientTerminal():
		if wanted && a.NextAllocation == "" {
			slots[i].failed = a
		}
	case wanted && r.disconnected(out.Group, a):
		r.markUnknown(out, a)
		slots[i].setDisconnected(a)
	case wanted && r.mayStillRun(a):
		r.setFenced(&slots[i], a)
	case r.lost(a) != "":
		r.end(a, "")
		if wanted {
			slots[i].gone = a
		}
	case !wanted:
		r.end(a, DescNotNeeded)
		out.Counts.Stop++
	case a.Rebalancing() && r.moveIsOptional(a) && !r.current(a): // update it before rebalancing it
		r.occupy(out, &slots[i], a)
	case moving(a) && r.staysUntilReplaced(a):
		if s := &slots[i]; s.migrating != nil {
			r.end(a, DescDuplicate)
			out.Counts.Stop++
		} else {
			s.migrating = a
		}
	case moving(a):
		r.end(a, DescMigrating)
		if !flag(a.DesiredTransition.MigrateDisablePlacement) {
			slots[i].gone = a
		}
	default:
		r.occupy(out, &slots[i], a)
	}
}

// stopUnconfirmed reports whether the servers have stopped an allocation or marked it lost, and its node has not
// confirmed that it ended.
func stopUnconfirmed(a *model.Allocation) bool {
	return a.ClientStatus == model.ClientLost || a.ServerTerminal() && !a.ClientTerminal()
}

// setFenced delays an instance's replacement until an allocation that may still run on a lost node has certainly stopped. If
// there are two such allocations, it waits for the one that stops later.
func (r *reconciler) setFenced(s *slot, a *model.Allocation) {
	if s.fenced == nil {
		s.fenced = a
		return
	}
	loser := a
	if r.goneAt(a).After(r.goneAt(s.fenced)) {
		loser = s.fenced
		s.fenced = a
	}
	r.end(loser, "")
}

// NeedsReplacement reports whether a stopped allocation was stopped for a reason that calls for a replacement.
func NeedsReplacement(a *model.Allocation) bool {
	if a.DesiredStatus == model.DesiredEvict {
		return true
	}
	switch a.DesiredDescription {
	case DescLost, DescNodeGone, DescMigrating, DescGangPartial, DescGangBroken:
		return true
	}
	return false
}

// LeavesDisk reports whether an ended allocation has a sticky disk that the instance's next allocation takes over. job may be nil.
func LeavesDisk(a *model.Allocation, job *model.Job) bool {
	sameJob := job != nil && a.Job != nil && a.Job.CreateIndex == job.CreateIndex
	return sameJob && a.NextAllocation == "" && !a.IsCanary() && Find(job, a.TaskGroup).KeepsDisk()
}

// occupy records an allocation as the live one for its instance. If there already is one, the better of the two is kept and the
// other is stopped.
func (r *reconciler) occupy(out *Group, s *slot, a *model.Allocation) {
	if s.live != nil && out.Group.DisconnectPolicy().Keeps() {
		r.resolveReconnect(out, s, a, s.live)
		return
	}
	if s.live != nil {
		loser := a
		if r.better(a, s.live) {
			loser = s.live
			s.live = a
		}
		r.end(loser, DescDuplicate)
		out.Counts.Stop++
		return
	}
	s.live = a
}

// better reports whether a should be kept rather than its duplicate b. It prefers the current job version, then a
// running allocation, then b, which is the older one.
func (r *reconciler) better(a, b *model.Allocation) bool {
	if x, y := r.current(a), r.current(b); x != y {
		return x
	}
	return a.ClientStatus == model.ClientRunning && b.ClientStatus != model.ClientRunning
}

// keep decides whether a live allocation is left alone, updated in place or queued for replacement. An allocation
// of the current version that is not in the deployment yet is updated in place to join it.
func (r *reconciler) keep(out *Group, roll *rollout, a *model.Allocation) {
	switch {
	case r.current(a) && roll.joinsDeployment(a):
		out.InPlace = append(out.InPlace, a)
	case r.current(a):
		out.Ignored++
	case !r.outdated(a) && r.in.InPlace(a, r.in.Job, roll.group):
		out.InPlace = append(out.InPlace, a)
	default:
		roll.old = append(roll.old, a)
		return
	}
	roll.observe(a)
}

// replaceFailed replaces a failed allocation now, later or never, as its reschedule policy says. An outdated one is
// replaced at once by the current version, unless the update is halted.
func (r *reconciler) replaceFailed(out *Group, roll *rollout, i int, a *model.Allocation) {
	past := roll.keepsOldVersion(a)
	if r.outdated(a) && !past {
		out.Places = append(out.Places, Place{Index: i, Previous: a, Stop: &Stop{Alloc: a, Description: DescUpdating}})
		return
	}
	roll.paused = true
	policy := policyOf(r.in.Job, roll.group)
	if past {
		policy = policyOf(a.Job, Find(a.Job, roll.group.Name))
	}
	at, ok := r.reschedule(a, policy)
	switch {
	case !ok:
		out.Ignored++
		roll.broken = true
	case at.After(r.in.Now):
		out.Ignored++
		out.Counts.RescheduleLater++
		r.out.Later = append(r.out.Later, Followup{Alloc: a, At: at, Description: DescDelayed})
	default:
		tracker, avoid := r.track(a, policy)
		out.Counts.RescheduleNow++
		out.Places = append(out.Places, Place{
			Index: i, Previous: a, OldVersion: past, Tracker: tracker, Avoid: avoid,
			Stop: &Stop{Alloc: a, Description: DescRescheduled},
		})
	}
}

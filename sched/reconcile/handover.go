package reconcile

import (
	"cmp"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/verdict"
)

// StartsFirst reports whether an allocation that is asked to move runs on until its successor is steady. One that does not serve has
// nothing to protect. Both its own version of the job and the present one must allow two instances.
func StartsFirst(old *model.Allocation, job *model.Job) bool {
	return !old.IsCanary() && verdict.Reported(old).Reaches(verdict.Passing) && old.MovesStartFirst(old.Job) && old.MovesStartFirst(job)
}

func (r *reconciler) startsFirst(old *model.Allocation) bool {
	return r.in.HandsOver && StartsFirst(old, r.in.Job)
}

// successorOf returns the placement that takes over from an allocation that is asked to move.
func (r *rollout) successorOf(old *model.Allocation) Place {
	optional := r.moveIsOptional(old)
	return Place{
		Index: old.Index(), Previous: old, OldVersion: r.keepsOldVersion(old), Stop: &Stop{Alloc: old, Description: DescMigrating},
		StartFirst: r.startsFirst(old), Optional: optional, OnlyIfBetter: optional && old.Rebalancing(),
		FreesPrevious: !old.HandingOver(), // the successor of a restart may run on the same node
	}
}

// standsIn reports whether an instance of an earlier version has proved itself, and can serve until the present one does.
func (r *reconciler) standsIn(a *model.Allocation) bool {
	runs := !a.Terminal() && a.ClientStatus != model.ClientUnknown && r.lost(a) == ""
	return runs && !a.IsCanary() && !unproven(a) && r.outdated(a)
}

// keepsSurplus reports whether an instance beyond a lowered count stays, because the canaries of that change are not promoted.
func (r *rollout) keepsSurplus(a *model.Allocation) bool {
	unpromoted := r.mode == halted && r.deployment.TaskGroups[r.group.Name].NeedsPromotion()
	return unpromoted && !r.group.Autoscaled() && r.standsIn(a) && !moving(a)
}

// outlastsItsGroup reports whether an instance of a removed group stays until the deployment has succeeded. It does if the group had
// canaries, and its work may have gone to a group that is new or has canaries itself.
func (r *reconciler) outlastsItsGroup(a *model.Allocation) bool {
	d := r.deployment
	if d == nil || !d.Active() && d.Status != model.DeploymentFailed || !r.standsIn(a) || moving(a) && !r.staysUntilReplaced(a) {
		return false
	}
	if !a.MovesStartFirst(a.Job) || Find(a.Job, a.TaskGroup).Update.Canary == 0 {
		return false
	}
	for name, s := range d.TaskGroups {
		if s.DesiredCanaries > 0 || Find(a.Job, name) == nil {
			return true
		}
	}
	return false
}

// Node implements verdict.Nodes.
func (r *reconciler) Node(id string) *model.Node { return r.in.Node(id) }

// handOver decides on an allocation that is asked to move and already has a successor, and takes it out of its slot. The successor
// is then rescheduled or updated like any other instance, while the old one serves.
func (r *reconciler) handOver(out *Group, s *slot) {
	old := s.migrating
	if old == nil || !r.startsFirst(old) {
		return
	}
	successor := cmp.Or(s.live, s.fenced, s.failed, s.disconnected)
	// One that has ended before the old one was asked to move is left from a move that was called off.
	if successor == nil || successor != s.live && successor.CreateIndex < old.AllocModifyIndex {
		return
	}
	s.migrating = nil
	if successor == s.live && verdict.Successor(r, successor, r.in.Now).Reaches(verdict.Steady) {
		r.stop(Stop{Alloc: old, Description: DescMigrating, Next: successor.ID})
		out.Counts.Stop++
	} else {
		out.Ignored++
	}
}

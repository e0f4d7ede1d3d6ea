package reconcile

import (
	"cmp"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/verdict"
)

// StartsFirst reports whether an allocation that is asked to move runs on until its successor is steady. One that does not serve has
// nothing to protect. Both its own version of the job and the present one, if that still has its group, must allow two instances.
func StartsFirst(old *model.Allocation, job *model.Job) bool {
	groupIsDropped := job != nil && Find(job, old.TaskGroup) == nil
	allowed := old.MovesStartFirst(old.Job) && (old.MovesStartFirst(job) || groupIsDropped)
	return allowed && !old.IsCanary() && verdict.Reported(old).Reaches(verdict.Passing)
}

// successorOf returns the placement that takes over from an allocation that is asked to move.
func (r *rollout) successorOf(old *model.Allocation) Place {
	optional := r.moveIsOptional(old)
	return Place{
		Index: old.Index(), Previous: old, OldVersion: r.keepsOldVersion(old), Stop: &Stop{Alloc: old, Description: DescMigrating},
		StartFirst: StartsFirst(old, r.in.Job), Optional: optional, OnlyIfBetter: optional && old.Rebalancing(),
		FreesPrevious: !old.HandingOver(), // the successor of a restart may run on the same node
	}
}

// Node implements verdict.Nodes.
func (r *reconciler) Node(id string) *model.Node { return r.in.Node(id) }

// handOver decides on an allocation that is asked to move and already has a successor, and takes it out of its slot. The successor
// is then rescheduled or updated like any other instance, while the old one serves.
func (r *reconciler) handOver(out *Group, s *slot) {
	old := s.migrating
	if old == nil || !StartsFirst(old, r.in.Job) {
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

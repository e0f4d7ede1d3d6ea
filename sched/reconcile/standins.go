package reconcile

import (
	"slices"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// What a change with canaries removes, by a lower count or by dropping a group, stands in for the new version until that has proved
// itself. Meanwhile it is replaced and moved like any instance of a halted update.

// standsIn reports whether an allocation of an earlier version has proved itself, and had not ended before the present version.
func (r *reconciler) standsIn(a *model.Allocation) bool {
	endedEarlier := a.Terminal() && a.ModifyIndex < r.in.Job.JobModifyIndex
	sameJob := a.Job != nil && a.Job.CreateIndex == r.in.Job.CreateIndex && a.Job.Type == r.in.Job.Type
	return sameJob && !endedEarlier && r.needsReplacing(a) && !unproven(a)
}

// newestStandIn returns the allocation with the highest version among those that stand in and that accept approves, or nil.
func (r *reconciler) newestStandIn(allocs []*model.Allocation, accept func(*model.Allocation) bool) (newest *model.Allocation) {
	for _, a := range allocs {
		if accept(a) && r.standsIn(a) && (newest == nil || newer(a, newest)) {
			newest = a
		}
	}
	return newest
}

// slotCount returns the number of a group's instances. A lower count takes effect when its canaries are promoted.
func (r *rollout) slotCount(allocs []*model.Allocation) int {
	count := max(0, r.group.Count)
	if !r.isUnpromoted() || r.group.Autoscaled() {
		return count
	}
	if a := r.newestStandIn(allocs, func(a *model.Allocation) bool { return a.Index() >= count }); a != nil {
		return max(count, groupOf(a, r.group).Count)
	}
	return count
}

func (r *rollout) isUnpromoted() bool {
	return r.mode == halted && r.deployment.TaskGroups[r.group.Name].NeedsPromotion()
}

// droppedGroups returns an allocation of each group that the job no longer has, and that had canaries and may run beside a successor.
func (r *reconciler) droppedGroups(byGroup map[string][]*model.Allocation) (templates []*model.Allocation) {
	hadCanaries := func(a *model.Allocation) bool {
		return a.MovesStartFirst(a.Job) && Find(a.Job, a.TaskGroup).Update.Canary > 0
	}
	for _, name := range seq.SortedKeys(byGroup) {
		if Find(r.in.Job, name) != nil {
			continue
		}
		if a := r.newestStandIn(byGroup[name], hadCanaries); a != nil {
			templates = append(templates, a)
		}
	}
	return templates
}

// mayBeRenamed reports whether a group is new since a dropped one last ran, and so may have taken its work.
func (r *reconciler) mayBeRenamed(group string) bool {
	return slices.ContainsFunc(r.dropped, func(a *model.Allocation) bool { return Find(a.Job, group) == nil })
}

// keepsDropped reports whether the dropped groups run on, because a group that may have taken their work has not proved itself.
func (r *reconciler) keepsDropped() bool {
	d := r.deployment
	if d == nil || !d.Active() && d.Status != model.DeploymentFailed {
		return false
	}
	return slices.ContainsFunc(d.GroupNames(), func(name string) bool { return d.TaskGroups[name].DesiredCanaries > 0 || r.mayBeRenamed(name) })
}

// isDropped reports whether a group is one of those that run on although the job no longer has them.
func (r *reconciler) isDropped(group string) bool {
	return slices.ContainsFunc(r.dropped, func(a *model.Allocation) bool { return a.TaskGroup == group })
}

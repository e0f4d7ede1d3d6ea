package watch

import (
	"slices"
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sched/reconcile"
)

// HandedOver counts the instances that ran on until their successors were steady.
const HandedOver = "instances that handed over"

// mayRunTwice restates the rule for the simulator's jobs, which have no routes.
func mayRunTwice(job *model.Job, group string) bool {
	g := job.Group(group)
	if g == nil || job.Type != model.JobTypeService || g.Update == nil || g.Update.Canary == 0 || g.Update.MaxParallel <= 0 {
		return false
	}
	hasFixedPort := slices.ContainsFunc(g.Ports(), func(p model.GroupPort) bool { return p.Static })
	return g.Stateful == nil && g.Gang == nil && !g.KeepsDisk() && !hasFixedPort && len(g.VolumeRequests()) == 0
}

// handedOver checks a plan's stop for a move. It judges only what has not changed since the plan was decided.
func (c *Watch) handedOver(plan *model.Plan, s *model.PlanStop, a *model.Allocation) {
	snap := c.spared.before
	if a == nil || s.Description != reconcile.DescMigrating || a.IsCanary() {
		return
	}
	job, n := snap.Job(a.Namespace, a.JobID), snap.Node(a.NodeID)
	if job == nil || n == nil || max(a.ModifyIndex, job.ModifyIndex, n.ModifyIndex) > plan.SnapshotIndex || !well(a) {
		return
	}
	planned := n.DrainStrategy == nil && a.Rebalancing() || n.DrainStrategy != nil && !n.DrainStrategy.Forced(time.Unix(0, c.time))
	if !planned || c.Stepped != nil && c.Stepped() || !mayRunTwice(a.Job, a.TaskGroup) || !mayRunTwice(job, a.TaskGroup) {
		return
	}
	if next := snap.Alloc(s.NextAllocation); next == nil || next.ModifyIndex <= plan.SnapshotIndex && next.ClientStatus != model.ClientRunning {
		c.fail("%s (%s) is stopped for a move, and has no successor that runs%s", a.Name, a.ID, EvalsOf(snap, job))
	}
	c.seen[HandedOver]++
}

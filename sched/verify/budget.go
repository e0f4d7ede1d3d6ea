package verify

import (
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sched/reconcile"
)

// decidedAt returns when a plan was made. Disruption budgets are checked as of that time, so that an instance does not count as
// available here unless it could have for the scheduler.
func decidedAt(plan *model.Plan) time.Time {
	if plan.Eval == nil {
		return time.Time{}
	}
	return time.Unix(0, plan.Eval.ModifyTime).UTC()
}

// countForcedStops counts the plan's involuntary stops against the disruption budgets.
func (c *check) countForcedStops() {
	for _, s := range c.plan.Stops {
		if a := c.state.Alloc(s.ID); a != nil && !s.KeepDesired && s.PreemptedBy == "" && !a.Terminal() && !c.voluntary(s, a) {
			c.budgets.Take(a)
		}
	}
}

// voluntary reports whether a stop of the plan's own job is subject to the disruption budget: a stop for an update,
// for a drain that is not forced, or of a duplicate instance.
func (c *check) voluntary(s *model.PlanStop, a *model.Allocation) bool {
	switch {
	case reconcile.IsUpdate(s.Description):
		return true
	case reconcile.IsDuplicate(s.Description):
		return !a.IsStateful()
	case s.Description != reconcile.DescMigrating:
		return false
	case s.NextAllocation != "":
		return true
	}
	n := c.state.Node(a.NodeID)
	return n != nil && n.DrainStrategy.HeedsBudget(a, decidedAt(c.plan))
}

// blockedByBudget reports whether a stop must be dropped because its disruption budget can no longer spare the
// instance. Its replacement is then refused too, and the evaluation is retried. An allowed stop is counted against
// the budget.
func (c *check) blockedByBudget(s *model.PlanStop, a *model.Allocation) bool {
	if s.KeepDesired || !c.voluntary(s, a) {
		return false
	}
	if !c.budgets.Protects(a) {
		c.budgets.Take(a)
		return false
	}
	if s.NextAllocation != "" && !reconcile.IsDuplicate(s.Description) {
		c.blocked[s.NextAllocation] = reasonBudget
	} else {
		c.blockedNodes[a.NodeID] = true
	}
	return true
}

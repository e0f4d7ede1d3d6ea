package verify

import (
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sched/reconcile"
)

// decidedAt is when a plan was made: what was not available then is not now.
func decidedAt(plan *model.Plan) time.Time {
	if plan.Eval == nil {
		return time.Time{}
	}
	return time.Unix(0, plan.Eval.ModifyTime).UTC()
}

// count takes from the budgets what the plan ends without a choice.
func (c *check) count() {
	for _, s := range c.plan.Stops {
		if a := c.state.Alloc(s.ID); a != nil && !s.KeepDesired && s.PreemptedBy == "" && !a.Terminal() && !c.chosen(s, a) {
			c.budgets.Take(a)
		}
	}
}

// chosen tells whether a stop of the plan's own job is one that a disruption budget may hold:
// of an update, of a drain that is not forced, or of one of two that have a name.
func (c *check) chosen(s *model.PlanStop, a *model.Allocation) bool {
	switch {
	case reconcile.Updates(s.Description):
		return true
	case reconcile.Chosen(s.Description):
		return !a.IsStateful()
	case s.Description != reconcile.DescMigrating:
		return false
	case s.NextAllocation != "":
		return true
	}
	n := c.state.Node(a.NodeID)
	return n != nil && n.DrainStrategy != nil && !n.DrainStrategy.Forced(decidedAt(c.plan))
}

// holds tells whether a stop is not carried out because a budget cannot spare the instance
// any more; what was to take its place is refused, and all of it is decided again.
func (c *check) holds(s *model.PlanStop, a *model.Allocation) bool {
	if s.KeepDesired || !c.chosen(s, a) {
		return false
	}
	if !c.budgets.Keeps(a) {
		c.budgets.Take(a)
		return false
	}
	if s.NextAllocation != "" && !reconcile.Chosen(s.Description) {
		c.spared[s.NextAllocation] = reasonBudget
	} else {
		c.stay[a.NodeID] = true
	}
	return true
}

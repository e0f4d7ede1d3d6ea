package fsm

import (
	"github.com/steppe-project/steppe/model"
)

// UpdateAllocs applies nodes' status reports to allocations, and creates the evaluations in Evals. A client status
// only moves forward: pending, running, then complete, failed or lost, with unknown on the same level as running.
// A report that would move it back is skipped, except from unknown to pending.
// A report is also skipped if it is not newer than the last one applied, or comes
// from an earlier run of the agent. Value: *Skipped, which lists the allocations that do not exist, belong to
// another node, or had a stale report.
type UpdateAllocs struct {
	NodeID  string // when set, the only node whose allocations may change
	Updates []*model.AllocUpdate
	Evals   []*model.Evaluation
}

func (c *UpdateAllocs) apply(x *tx) (result, error) {
	out := &Skipped{}
	ordered, deploys, catalog := x.follows(reportsAreOrdered), x.follows(healthFollowsDeployments), x.follows(reportsHaveServices)
	tally := &tally{tx: x}
	for _, up := range c.Updates {
		if up == nil {
			return nil, model.Errorf(model.CodeInvalid, "an allocation update is empty")
		}
		now := x.Alloc(up.ID)
		late := ordered && now != nil && !now.NewReport(up, x.Node(now.NodeID))
		if now == nil || late || c.NodeID != "" && now.NodeID != c.NodeID || !x.reportable(now.ClientStatus, up.ClientStatus) {
			out.add(up.ID)
			continue
		}
		next := *now
		next.ClientStatus, next.ClientDescription = model.InternClientStatus(up.ClientStatus), up.ClientDescription
		next.TaskStates = up.TaskStates
		next.Debug = now.DebugAfterReport(up.DebugStates)
		model.ClearUnknown(now, &next)
		if ordered {
			next.ReportOrder = max(now.ReportOrder, up.Order)
		}
		if up.NetworkStatus != nil {
			next.NetworkStatus = up.NetworkStatus
			if !x.follows(reportsHaveAddresses) {
				up.NetworkStatus.Addresses = nil
			}
		}
		if catalog {
			next.Services = reportedServices(&next, up.Services)
		}
		switch {
		case deploys:
			next.DeploymentStatus = now.HealthAfterReport(next.ClientStatus, up.DeploymentStatus, x.now(), x.index)
		case up.DeploymentStatus != nil:
			next.DeploymentStatus = model.MergeHealth(now.DeploymentStatus, up.DeploymentStatus, x.index)
		}
		next.ModifyIndex, next.ModifyTime = x.index, x.time
		x.Put(&next)
		tally.count(now, &next)
	}
	tally.put()
	return out, x.putEvals(c.Evals, nil)
}

func (x *tx) reportable(from, to string) bool {
	if from == model.ClientUnknown && to == model.ClientPending && !x.follows(unknownMayTurnPending) {
		return false
	}
	return model.ClientStatusReportable(from, to)
}

// TransitionAllocs sets the desired transitions of allocations, such as migration or rescheduling, and creates the
// evaluations that carry them out. Unset fields keep their value. Value: *Skipped, the unknown allocations.
type TransitionAllocs struct {
	Transitions []AllocTransition
	Evals       []*model.Evaluation
}

// AllocTransition is one allocation's transition.
type AllocTransition struct {
	ID         string
	Transition model.DesiredTransition
}

func (c *TransitionAllocs) apply(x *tx) (result, error) {
	out := &Skipped{}
	for i := range c.Transitions {
		tr := &c.Transitions[i]
		now := x.Alloc(tr.ID)
		if now == nil {
			out.add(tr.ID)
			continue
		}
		next := *now
		next.DesiredTransition = model.MergeTransition(next.DesiredTransition, tr.Transition)
		x.touch(&next)
		x.Put(&next)
	}
	if err := x.admitRevivedJobs(c.Evals); err != nil {
		return nil, err
	}
	return out, x.putEvals(c.Evals, nil)
}

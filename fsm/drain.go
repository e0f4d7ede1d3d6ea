package fsm

import (
	"slices"
	"time"

	"github.com/steppe-project/steppe/model"
)

// NodeDrain starts a drain (Spec is set), completes it (Complete is set), or otherwise cancels it. Completion
// applies only if the current drain began at StartedAt, so that a later drain is not completed by mistake.
// Starting a drain makes the node ineligible, and starting it again updates its spec and deadline. It fails with
// not_found. No value.
type NodeDrain struct {
	NodeID       string
	Spec         *model.DrainSpec
	MarkEligible bool // when cancelling, make the node eligible again
	Complete     bool
	StartedAt    time.Time
	Meta         map[string]string // operator's notes, stored with the drain
	Evals        []*model.Evaluation
}

// Messages of the node events for drains.
const (
	eventDrainBegins   = "Node drain strategy set"
	eventDrainEnds     = "Node drain complete"
	eventDrainCanceled = "Node drain disabled"
)

func (c *NodeDrain) apply(x *tx) (result, error) {
	now := x.Node(c.NodeID)
	if now == nil {
		return nil, model.Errorf(model.CodeNotFound, "node not found")
	}
	next := *now
	event := ""
	switch running := now.DrainStrategy; {
	case c.Spec != nil && !c.Complete:
		event = eventDrainBegins
		c.begin(&next, x.now())
	case running == nil && c.MarkEligible && !c.Complete && now.SchedulingEligibility != model.NodeEligible:
		event = "Node marked as eligible for scheduling"
		next.SchedulingEligibility = model.NodeEligible
	case running == nil, c.Complete && !running.StartedAt.Equal(c.StartedAt):
		return nil, x.putEvals(c.Evals, nil)
	default:
		event = c.end(&next, x.now())
	}
	if next.DrainStrategy == nil {
		x.cancelMigrations(next.ID)
	}
	next.ModifyIndex = x.index
	x.addNodeEvent(&next, event)
	x.Put(&next)
	return nil, x.putEvals(c.Evals, nil)
}

// cancelMigrations clears the migrate flag of the allocations that still run on a node.
func (x *tx) cancelMigrations(node string) {
	for _, a := range slices.Collect(x.AllocsByNode(node)) {
		if a.Migrating() && !a.Terminal() {
			next := *a
			next.DesiredTransition.Migrate = new(false)
			x.touch(&next)
			x.Put(&next)
		}
	}
}

func (c *NodeDrain) begin(n *model.Node, at time.Time) {
	strategy := &model.DrainStrategy{DrainSpec: *c.Spec, StartedAt: at}
	if c.Spec.Deadline != 0 {
		strategy.ForceDeadline = at.Add(max(0, c.Spec.Deadline))
	}
	last := &model.DrainMetadata{StartedAt: at, UpdatedAt: at, Status: model.DrainStatusDraining, Meta: c.Meta}
	if n.DrainStrategy != nil {
		strategy.StartedAt = n.DrainStrategy.StartedAt
		last.StartedAt = strategy.StartedAt
	}
	n.Drain = true
	n.DrainStrategy = strategy
	n.LastDrain = last
	n.SchedulingEligibility = model.NodeIneligible
}

// end removes the drain from n, and returns the message for the node event.
func (c *NodeDrain) end(n *model.Node, at time.Time) (event string) {
	last := model.DrainMetadata{StartedAt: n.DrainStrategy.StartedAt}
	if n.LastDrain != nil {
		last = *n.LastDrain
	}
	last.UpdatedAt = at
	last.Status = model.DrainStatusCanceled
	event = eventDrainCanceled
	if c.Complete {
		last.Status = model.DrainStatusComplete
		event = eventDrainEnds
	} else if c.MarkEligible {
		n.SchedulingEligibility = model.NodeEligible
	}
	if len(c.Meta) > 0 {
		last.Meta = c.Meta
	}
	n.Drain = false
	n.DrainStrategy = nil
	n.LastDrain = &last
	return event
}

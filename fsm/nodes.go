package fsm

import (
	"cmp"
	"time"

	"github.com/steppe-project/steppe/fsm/state/message"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/intern"
)

// subsystemCluster is the subsystem of node events that the servers record.
const subsystemCluster = "Cluster"

// Skipped is the result of a batch command. It lists the IDs that were not found or whose update was stale. All
// other updates were applied.
type Skipped struct{ IDs []string }

func (s *Skipped) add(id string) { s.IDs = append(s.IDs, id) }

// RegisterNode creates a node or updates the fields that the node reports. It keeps the fields that the servers
// own: eligibility, drain, events, and Status if Node.Status is empty (a new node then starts as "initializing").
// A missing node pool is created. It fails with denied if the secret differs from the one that the node first
// registered with. No value.
type RegisterNode struct {
	Node  *model.Node
	Evals []*model.Evaluation
}

func (c *RegisterNode) apply(x *tx) (result, error) {
	if c.Node == nil || c.Node.ID == "" {
		return nil, model.Errorf(model.CodeInvalid, "a node needs an id")
	}
	next := *c.Node
	if !x.follows(nodesKeepReportOrder) {
		next.ReportsFrom = 0
	}
	if !x.follows(nodesKeepCSIPlugins) {
		next.CSIControllerPlugins = nil
		next.CSINodePlugins = nil
	}
	next.NodePool = cmp.Or(next.NodePool, model.DefaultNodePool)
	x.addPool(next.NodePool)
	message := "Node registered"
	if now := x.Node(next.ID); now != nil {
		if now.SecretID != "" && now.SecretID != next.SecretID {
			return nil, model.Errorf(model.CodeDenied, "node %s: the secret is not the one it registered with", next.ID)
		}
		message = ""
		intern.Like(&next, now)
		if now.Status == model.NodeStatusDown && next.Status != model.NodeStatusDown {
			message = "Node reregistered"
		}
		keepServerFields(&next, now, x.seconds())
		x.applyNodeChanges(now, &next)
	} else {
		intern.Node(&next)
		next.CreateIndex = x.index
		next.Events = nil
		next.Status = cmp.Or(next.Status, model.NodeStatusInit)
		next.SchedulingEligibility = cmp.Or(next.SchedulingEligibility, model.NodeEligible)
		next.StatusUpdatedAt = x.seconds()
	}
	if message != "" {
		x.addNodeEvent(&next, message)
	}
	if err := x.putNode(&next); err != nil {
		return nil, err
	}
	return nil, x.putEvals(c.Evals, nil)
}

// putNode writes a node unless it is unchanged. Nodes register on every connection, and that should not wake
// watchers.
func (x *tx) putNode(next *model.Node) error {
	if now := x.Node(next.ID); now != nil {
		next.ModifyIndex = now.ModifyIndex
		old, err := now.MarshalMsg(nil)
		if err != nil {
			return model.Errorf(model.CodeInternal, "node %s cannot be compared: %w", now.ID, err)
		}
		renewed, err := next.MarshalMsg(nil)
		if err != nil {
			return model.Errorf(model.CodeInternal, "node %s cannot be compared: %w", next.ID, err)
		}
		if message.Digest(old) == message.Digest(renewed) {
			return nil
		}
	}
	next.ModifyIndex = x.index
	x.Put(next)
	return nil
}

// keepServerFields copies the server-owned fields from the current row. seconds is the timestamp to use if the
// status changes.
func keepServerFields(next, now *model.Node, seconds int64) {
	next.CreateIndex = now.CreateIndex
	next.SchedulingEligibility = now.SchedulingEligibility
	next.Drain = now.Drain
	next.DrainStrategy = now.DrainStrategy
	next.LastDrain = now.LastDrain
	next.Events = now.Events
	if next.Status == "" || next.Status == now.Status {
		next.Status, next.StatusDescription = now.Status, now.StatusDescription
	}
	next.StatusUpdatedAt = now.StatusUpdatedAt
	if next.Status != now.Status {
		next.StatusUpdatedAt = seconds
	}
}

// NodeStatus changes the status of nodes. An update to the same status is ignored. Value: *Skipped, the unknown
// nodes.
type NodeStatus struct {
	Updates []NodeStatusUpdate
	Evals   []*model.Evaluation
}

// NodeStatusUpdate is one node's new status, with a human-readable reason.
type NodeStatusUpdate struct {
	NodeID string
	Status string
	Reason string
}

func (c *NodeStatus) apply(x *tx) (result, error) {
	out := &Skipped{}
	for i := range c.Updates {
		up := &c.Updates[i]
		switch up.Status {
		case model.NodeStatusInit, model.NodeStatusReady, model.NodeStatusDown, model.NodeStatusDisconnected:
		default:
			return nil, model.Errorf(model.CodeInvalid, "invalid node status %q", up.Status)
		}
		now := x.Node(up.NodeID)
		if now == nil {
			out.add(up.NodeID)
			continue
		}
		if now.Status == up.Status {
			continue
		}
		next := *now
		next.Status, next.StatusDescription = up.Status, up.Reason
		next.StatusUpdatedAt = x.seconds()
		next.ModifyIndex = x.index
		message := "Node is " + up.Status
		if up.Reason != "" {
			message += ": " + up.Reason
		}
		x.addNodeEvent(&next, message)
		x.Put(&next)
	}
	return out, x.putEvals(c.Evals, nil)
}

// NodeEligibility allows or forbids new work on a node. Fails with not_found,
// or with conflict when a draining node is to become eligible. No value.
type NodeEligibility struct {
	NodeID      string
	Eligibility string
	Evals       []*model.Evaluation
}

func (c *NodeEligibility) apply(x *tx) (result, error) {
	now := x.Node(c.NodeID)
	if now == nil {
		return nil, model.Errorf(model.CodeNotFound, "node not found")
	}
	switch c.Eligibility {
	case model.NodeEligible:
		if now.DrainStrategy != nil {
			return nil, model.Errorf(model.CodeConflict, "can not set node's scheduling eligibility to eligible while it is draining")
		}
	case model.NodeIneligible:
	default:
		return nil, model.Errorf(model.CodeInvalid, "invalid scheduling eligibility %q", c.Eligibility)
	}
	if now.SchedulingEligibility != c.Eligibility {
		next := *now
		next.SchedulingEligibility = c.Eligibility
		next.ModifyIndex = x.index
		x.addNodeEvent(&next, "Node marked as "+c.Eligibility+" for scheduling")
		x.Put(&next)
	}
	return nil, x.putEvals(c.Evals, nil)
}

// DeregisterNodes removes nodes for good; their allocations stay until the
// scheduler replaces them. Value: *Skipped, the unknown nodes.
type DeregisterNodes struct {
	NodeIDs []string
	Evals   []*model.Evaluation
}

func (c *DeregisterNodes) apply(x *tx) (result, error) {
	out := &Skipped{}
	for _, id := range c.NodeIDs {
		node := x.Node(id)
		if node == nil {
			out.add(id)
			continue
		}
		x.Delete(node)
		if labels := x.Labels(id); labels != nil {
			x.Delete(labels)
		}
		leaveMesh(x.Txn, id)
		x.revoke(id)
	}
	return out, x.putEvals(c.Evals, nil)
}

// NodeEvents appends events to nodes' histories. Value: *Skipped, the unknown
// nodes.
type NodeEvents struct{ Events []NodeEventOf }

// NodeEventOf is one event of one node.
type NodeEventOf struct {
	NodeID string
	Event  *model.NodeEvent
}

func (c *NodeEvents) apply(x *tx) (result, error) {
	out := &Skipped{}
	for i := range c.Events {
		e := &c.Events[i]
		now := x.Node(e.NodeID)
		if now == nil || e.Event == nil {
			out.add(e.NodeID)
			continue
		}
		next := *now
		event := *e.Event
		event.CreateIndex = x.index
		appendNodeEvent(&next, &event)
		next.ModifyIndex = x.index
		x.Put(&next)
	}
	return out, nil
}

// seconds is the entry's time in unix seconds.
func (x *tx) seconds() int64 { return x.time / int64(time.Second) }

// addNodeEvent appends a server-generated event to a node's history.
func (x *tx) addNodeEvent(n *model.Node, message string) {
	appendNodeEvent(n, &model.NodeEvent{
		Message: message, Subsystem: subsystemCluster, Timestamp: time.Unix(0, x.time).UTC(), CreateIndex: x.index,
	})
}

// appendNodeEvent appends an event and keeps the newest MaxNodeEvents. It copies the slice, which older snapshots
// share.
func appendNodeEvent(n *model.Node, e *model.NodeEvent) {
	old := n.Events
	if len(old) >= model.MaxNodeEvents {
		old = old[len(old)-model.MaxNodeEvents+1:]
	}
	events := make([]*model.NodeEvent, 0, len(old)+1)
	n.Events = append(append(events, old...), e)
}

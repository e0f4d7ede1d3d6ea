package liveness

import (
	"log/slog"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// maxNamed bounds the nodes that one line of the log names.
const maxNamed = 20

// statusLogger logs which nodes are lost or back, and when the slowdown of rescheduling after a mass loss begins or ends. Each
// event is logged once, when it is committed, with all its nodes on one line.
type statusLogger struct {
	log  *slog.Logger
	held int // number of nodes that the mass-loss brake keeps from being marked down
}

// reset starts from the current state without logging it, because the previous leader already has.
func (h *statusLogger) reset(snap *state.Snapshot) {
	h.held = 0
	for n := range snap.Nodes(state.Range{}) {
		if n.Status == model.NodeStatusDisconnected {
			h.held++
		}
	}
}

// observe logs the changes of node status among committed changes.
func (h *statusLogger) observe(changes []state.Change) {
	var held, down, back []*model.Node
	engaged := h.held > 0
	for i := range changes {
		if changes[i].Table != state.TableNodes {
			continue
		}
		before, after := state.Rows[model.Node](&changes[i])
		was, is := status(before), status(after)
		if was == is {
			continue
		}
		if was == model.NodeStatusDisconnected {
			h.held--
		}
		switch {
		case is == model.NodeStatusDisconnected:
			h.held++
			held = append(held, after)
		case is == model.NodeStatusDown:
			down = append(down, after)
		case is == model.NodeStatusAway:
			h.log.Info("a node is away", "node", after.Name, "reason", after.StatusDescription)
		case is == model.NodeStatusReady && (was == model.NodeStatusAway || was == model.NodeStatusDown || was == model.NodeStatusDisconnected):
			back = append(back, after)
		}
	}
	h.write(engaged, held, down, back)
}

// write writes the log lines. engaged is true if rescheduling was already being slowed by a mass loss of nodes before these changes.
func (h *statusLogger) write(engaged bool, held, down, back []*model.Node) {
	if len(held) > 0 {
		what := "many nodes vanished together: the brake is on, and what they run is not replaced"
		if engaged {
			what = "the brake holds more nodes"
		}
		h.log.Warn(what, "nodes", names(held), "advice",
			"look at the network between them and the servers; if they will not come back: steppe operator brake release")
	}
	if len(down) > 0 {
		h.log.Warn("nodes are marked down: their allocations will be replaced", "nodes", names(down), "reason", down[0].StatusDescription,
			"advice", "look at their machines, agents and network")
	}
	if len(back) > 0 {
		h.log.Info("nodes are back", "nodes", names(back))
	}
	if h.held == 0 && (engaged || len(held) > 0) {
		h.log.Info("the brake is off: it no longer holds any node")
	}
}

// status returns a node's status, or "" for nil.
func status(n *model.Node) string {
	if n == nil {
		return ""
	}
	return n.Status
}

// names returns the names of the first maxNamed nodes, followed by a count of the rest.
func names(nodes []*model.Node) []string {
	return seq.Abridge(seq.Map(nodes, func(n *model.Node) string { return n.Name }), maxNamed)
}

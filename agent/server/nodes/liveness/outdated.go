package liveness

import (
	"slices"

	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/feature"
)

const outdatedText = "its agent is older than Steppe " + feature.PreviousRelease + ", so the servers leave its work alone, " +
	"and cannot tell whether that runs: upgrade the agent, or run steppe node lost if the machine is gone"

// maxOutdated bounds the nodes that one step marks, so that its commands fit into one log entry.
const maxOutdated = 64

// hasLease reports whether a node is marked down for its silence. One whose agent is too old cannot renew a lease, although its tasks run.
func hasLease(n *model.Node) bool { return n.Status != model.NodeStatusDown && n.CheckVersion() == nil }

// asOutdated returns the row that says of a node that its agent is too old, or nil if there is nothing to write.
func asOutdated(n *model.Node) *model.Node {
	if n == nil || n.Status != model.NodeStatusReady && n.Status != model.NodeStatusAway {
		return nil
	}
	if n.CheckVersion() == nil || n.StatusDescription == outdatedText {
		return nil
	}
	next := *n
	next.Status, next.StatusDescription = model.NodeStatusAway, outdatedText
	return &next
}

func (l *Liveness) noteOutdated(n *model.Node) {
	if asOutdated(n) != nil {
		l.outdated = append(l.outdated, n.ID)
	}
}

// setAside marks the outdated nodes as away, so that they get no new work and keep what they have.
func (l *Liveness) setAside(snap *state.Snapshot) (cmds []fsm.Command) {
	l.outdated = slices.DeleteFunc(l.outdated, func(id string) bool { return asOutdated(snap.Node(id)) == nil })
	for _, id := range l.outdated[:min(len(l.outdated), maxOutdated)] {
		away := asOutdated(snap.Node(id))
		ready := *away // the description changes only with the status, and both commands take effect together
		ready.Status = model.NodeStatusReady
		cmds = append(cmds, proposal.Of(&fsm.RegisterNode{Node: &ready}), proposal.Of(&fsm.RegisterNode{Node: away}))
	}
	return cmds
}

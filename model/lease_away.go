package model

import (
	"time"
)

const (
	// MaxRestartGrace bounds how long the servers wait for an agent that was told to end.
	MaxRestartGrace = 24 * time.Hour
	// AttrRestartGrace is the attribute in which the leader keeps the grace of a node that is
	// away. Servers of every version store an attribute alike.
	AttrRestartGrace = "unique.steppe.restart_grace"
)

// RestartGrace is how long the servers wait for a node; 0 unless it is away.
func (n *Node) RestartGrace() time.Duration {
	if n == nil || n.Status != NodeStatusAway {
		return 0
	}
	grace, _ := time.ParseDuration(n.Attributes[AttrRestartGrace]) // 0 when there is none
	return grace
}

// Away takes in the servers' promise to wait for grace, asked for at sent. The lease
// counts as renewed all through that time. A lease that is over stays so, because
// the leader may have given the node up meanwhile.
func (h *HeldLease) Away(sent, now time.Time, grace time.Duration) {
	if from := sent.Add(grace - LeaseMargin(grace)); from.After(h.from) && !h.Over(now) {
		h.from = from
	}
}

// Back gives up the rest of that promise. The node calls it before it registers,
// because a registration ends the wait of the servers.
func (h *HeldLease) Back(now time.Time) {
	if h.from.After(now) {
		h.from = now
	}
}

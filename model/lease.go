package model

import (
	"math"
	"time"
)

const (
	// LeaseTTL is how long a lease lasts. A node renews three times within it (LeaseInterval). It is
	// long enough for an agent to restart without losing its tasks. It is short enough to replace a
	// lost node's allocations within ten seconds, even without gossip.
	LeaseTTL = 2750 * time.Millisecond
	// manySessions is the number of connected nodes above which a server has its nodes renew their leases less often. Otherwise
	// handling renewals would be most of that server's work.
	manySessions = 1024
	// manyNodes is the size of a region above which leases last twice as long. The renewals of ten
	// thousand nodes would otherwise take more than a core.
	manyNodes = 4096
	// MaxClockDrift is the fraction by which a clock may run fast or slow. It allows for virtual
	// machines under load; quartz is a thousand times better.
	MaxClockDrift = 0.05
	// marginShare shortens the node's view of its lease by 1/8. That covers both clocks being off by
	// MaxClockDrift: (1 − 1/8)/(1 − 0.05) < 1/(1 + 0.05).
	marginShare = 8
	// driftShare lengthens the servers' wait for stop_on_client_after by 1/128. That covers clocks that
	// differ by minutes a day.
	driftShare = 128
	// maxSentRenewals limits the renewals that await confirmation.
	maxSentRenewals = 64
	// taskExitTime is the time allowed for a killed task to exit.
	taskExitTime = time.Second
	// reconnectTime is the time allowed for a reconnected node to learn which allocations to stop.
	reconnectTime = 2 * time.Second
)

// NeverConfirmed is the result of HeldLease.Silent before the first confirmation.
const NeverConfirmed = time.Duration(math.MaxInt64)

// LeaseMargin returns how much earlier a lease ends for the node than for the servers.
func LeaseMargin(ttl time.Duration) time.Duration { return ttl / marginShare }

// LeaseInterval returns the time between renewals: a third of the lease, or half on a server with
// many sessions.
func LeaseInterval(ttl time.Duration, sessions int) time.Duration {
	if sessions > manySessions {
		return ttl / 2
	}
	return ttl / 3
}

// LeaseDuration returns the length of a lease in a region with that many nodes.
func LeaseDuration(ttl time.Duration, nodes int) time.Duration {
	if nodes > manyNodes {
		return 2 * ttl
	}
	return ttl
}

// LongestLease returns the longest lease that a previous leader may have confirmed. The region may
// have had more nodes then.
func LongestLease(ttl time.Duration, nodes int) time.Duration { return LeaseDuration(ttl, 2*nodes) }

// LeaseUntil returns when a lease ends for the servers, given when they received its renewal.
func LeaseUntil(received time.Time, ttl time.Duration) time.Time { return received.Add(ttl) }

// HeldLease is a node's view of its lease. The node must know that the lease is over before the
// servers replace its allocations.
//
//	node      sent ────────────── TTL − margin ──► expired: the node stops groups
//	            │                                  with stop_on_client_after
//	server      └─► received ──────── TTL ───────────────► may be taken down ──► replaced
//
// Invariants:
//
//   - The node counts from when it sent the newest confirmed renewal. The leader counts from when
//     it received that renewal, which is later.
//   - Only a confirmed renewal extends the lease. A registration does not.
//   - The leader sets the length (LeaseDuration). A new leader waits for LongestLease.
//   - The node's lease ends first even if each clock is off by MaxClockDrift. Both clocks must be
//     monotonic, and keep running while the machine sleeps.
//   - A group with stop_on_client_after is replaced only after TaskGroup.GoneAfter.
type HeldLease struct {
	ttl        time.Duration // lease length of the newest confirmed renewal; 0 means LeaseTTL
	sessionTTL time.Duration // the lease length that the session's server announced
	from       time.Time     // when the newest confirmed renewal was sent; zero if there is none
	sent       []sentRenewal // renewals whose confirmation is awaited, oldest first
}

type sentRenewal struct {
	seq uint64
	at  time.Time
}

// RestoreLease rebuilds the lease that an earlier run of the agent saved. from is when its last
// confirmed renewal was sent. A ttl of 0 means LeaseTTL.
func RestoreLease(from time.Time, ttl time.Duration) HeldLease {
	return HeldLease{from: from, ttl: ttl}
}

// Begin starts a session, which numbers its renewals afresh. ttl is the lease length that its
// server announces. It does not extend renewals that were confirmed earlier.
func (h *HeldLease) Begin(ttl time.Duration) { h.sessionTTL, h.sent = ttl, nil }

// Sent records that a renewal is being sent.
func (h *HeldLease) Sent(seq uint64, at time.Time) {
	h.sent = append(h.sent, sentRenewal{seq, at})
	if len(h.sent) > maxSentRenewals {
		h.sent = h.sent[1:]
	}
}

// Confirmed records that the servers confirmed all lease renewals up to seq. They last for ttl or, if ttl is 0, for the lease
// length announced for the session. It reports whether From has advanced.
func (h *HeldLease) Confirmed(seq uint64, ttl time.Duration) bool {
	if ttl <= 0 {
		ttl = h.sessionTTL
	}
	later := false
	for len(h.sent) > 0 && h.sent[0].seq <= seq {
		if h.sent[0].at.After(h.from) {
			h.from = h.sent[0].at
			h.ttl = ttl
			later = true
		}
		h.sent = h.sent[1:]
	}
	return later
}

// From returns when the newest confirmed renewal was sent, or the zero time if there is none.
func (h *HeldLease) From() time.Time { return h.from }

// Silent returns the time since the newest confirmed renewal was sent.
func (h *HeldLease) Silent(now time.Time) time.Duration {
	if h.from.IsZero() {
		return NeverConfirmed
	}
	return max(now.Sub(h.from), 0)
}

// TTL returns how long the servers said that the newest confirmed renewal lasts.
func (h *HeldLease) TTL() time.Duration {
	if h.ttl <= 0 {
		return LeaseTTL
	}
	return h.ttl
}

// Lasts returns how long the node relies on a confirmed renewal.
func (h *HeldLease) Lasts() time.Duration { return h.TTL() - LeaseMargin(h.TTL()) }

// Over reports whether the lease has expired from the node's point of view, so that the servers may mark the node
// down.
func (h *HeldLease) Over(now time.Time) bool { return h.Silent(now) >= h.Lasts() }

// StopAfter returns how long a node runs the group's allocations without a confirmed lease before
// it stops them. A longer lease takes precedence. 0 means that it never stops them.
func (g *TaskGroup) StopAfter() time.Duration {
	after := time.Duration(0)
	switch {
	case g == nil:
	case g.Disconnect != nil && g.Disconnect.StopOnClientAfter > 0:
		after = g.Disconnect.StopOnClientAfter
	case g.StopAfterClientDisconnect > 0:
		after = g.StopAfterClientDisconnect
	}
	if after > 0 {
		after = max(after, LeaseTTL-LeaseMargin(LeaseTTL))
	}
	return after
}

// GoneAfter returns how long a node must be down before the group's allocations on it may be replaced. It includes
// the time to stop them, but not poststop tasks. 0 means that they may be replaced at once.
func (g *TaskGroup) GoneAfter() time.Duration {
	after := g.StopAfter()
	if after == 0 {
		return 0
	}
	return after + after/driftShare + g.StopDuration()
}

// EndAfter returns how long a node must have been reconnected before the group's lost allocations on it may be
// replaced. The node may learn only on its return that it must stop them. 0 means at once.
func (g *TaskGroup) EndAfter() time.Duration {
	if g.StopAfter() == 0 {
		return 0
	}
	return reconnectTime + g.StopDuration()
}

// StopDuration returns how long it takes until all but poststop tasks have ended.
func (g *TaskGroup) StopDuration() time.Duration {
	// The leader task ends first, then the other main tasks, then the sidecars.
	var leader, mains, sidecars time.Duration
	for _, t := range g.Tasks {
		end := &mains
		switch {
		case t.Leader:
			end = &leader
		case t.Lifecycle != nil && t.Lifecycle.Sidecar:
			end = &sidecars
		}
		*end = max(*end, t.KillTimeout+taskExitTime)
	}
	return leader + mains + sidecars
}

const (
	// MaxRestartGrace limits how long the servers wait for an agent that announced a planned stop.
	MaxRestartGrace = 24 * time.Hour
	// AttrRestartGrace is the node attribute in which the leader stores how long to wait for a node that announced a planned
	// stop. It is an attribute rather than a field so that servers of all versions store it identically.
	AttrRestartGrace = "unique.steppe.restart_grace"
)

// RestartGrace returns how long the servers wait for a node that announced a planned stop. It is 0 for any other node.
func (n *Node) RestartGrace() time.Duration {
	if n == nil || n.Status != NodeStatusAway {
		return 0
	}
	grace, _ := time.ParseDuration(n.Attributes[AttrRestartGrace]) // 0 when there is none
	return grace
}

// Away records that the servers will wait for the node for a grace period, which the node requested at the time
// sent. The lease counts as renewed throughout that period. An expired lease stays expired, because the leader may
// have marked the node down already.
func (h *HeldLease) Away(sent, now time.Time, grace time.Duration) {
	if from := sent.Add(grace - LeaseMargin(grace)); from.After(h.from) && !h.Over(now) {
		h.from = from
	}
}

// Back cancels the rest of the grace period recorded by Away. The node calls it before it registers, because a
// registration ends the servers' wait.
func (h *HeldLease) Back(now time.Time) {
	if h.from.After(now) {
		h.from = now
	}
}

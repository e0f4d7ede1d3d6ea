package liveness

import "time"

const (
	// A surge is at least minSurge registrations within one TTL, or 1/surgeShare of all nodes if that is more.
	minSurge   = 32
	surgeShare = 64
	// surgePatience is the extra time before a node is marked down while many nodes are reconnecting at once, provided that
	// gossip still considers it alive. Ten thousand nodes need about fifteen seconds to reconnect.
	surgePatience = 30 * time.Second
)

// surge detects a burst of registrations, as when a server fails and all its nodes reconnect to the others. Nodes
// that are still queued for their handshake have not failed, and must not be marked down.
type surge struct {
	since time.Time // start of the period that count covers
	count int
	until time.Time // when the surge counts as over
}

// note records n registrations in a cluster with the given number of nodes.
func (c *surge) note(at time.Time, n, nodes int, ttl time.Duration) {
	if at.Sub(c.since) > ttl {
		c.since, c.count = at, 0
	}
	c.count += n
	if c.count >= max(minSurge, nodes/surgeShare) {
		c.until = at.Add(ttl)
	}
}

// patience returns the extra time to wait before marking a node down. It is zero unless many nodes are reconnecting at once.
func (c *surge) patience(now time.Time) time.Duration {
	if now.Before(c.until) {
		return surgePatience
	}
	return 0
}

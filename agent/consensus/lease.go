package consensus

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// lease is the leader's read lease. It tracks when a majority last acknowledged this server as leader.
//
// A follower that answers a heartbeat sent at time t in our term does not vote
// for another before t + Heartbeat has passed: it refuses votes while it knows a
// leader. So when a majority answered heartbeats sent at t or later, no other
// leader exists before t + Heartbeat, and reads until then are linearizable.
// Three things would break this, and are excluded:
//
//   - Clocks that run at different speed: the lease is shorter than Heartbeat.
//   - A follower that restarts forgets its leader: a server with peers waits for
//     a lease's length before it takes part (Open).
//   - Transfer of leadership makes followers vote at once: once one was tried, the
//     lease is not used again in that term (confirmation by heartbeats is).
type lease struct {
	length time.Duration

	mu    sync.Mutex
	term  uint64
	sent  map[raft.ServerID]time.Time
	void  uint64        // the term in which the lease must not be used
	acked chan struct{} // closed at the next answer; nil while nobody waits
}

// leaseOf returns the duration of the leader's read lease, given Raft's heartbeat timeout.
func leaseOf(heartbeat time.Duration) time.Duration { return heartbeat * 7 / 10 }

// ack records that follower id accepted this server as the leader of term, in reply to a message that was sent at
// time sent.
func (l *lease) ack(id raft.ServerID, term uint64, sent time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if term < l.term {
		return
	}
	if term > l.term || l.sent == nil {
		l.term, l.sent = term, make(map[raft.ServerID]time.Time)
	}
	if sent.After(l.sent[id]) {
		l.sent[id] = sent
	}
	if l.acked != nil {
		close(l.acked)
		l.acked = nil
	}
}

// forbid stops the leader from relying on its read lease for the rest of term.
func (l *lease) forbid(term uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.void = max(l.void, term)
}

// confirmed returns the latest time at which a majority of voters is known to have accepted self as the leader of
// term. It also returns whether the lease may be used, and a channel that is closed at the next acknowledgement.
func (l *lease) confirmed(voters []raft.ServerID, self raft.ServerID, term uint64) (time.Time, bool, <-chan struct{}) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.acked == nil {
		l.acked = make(chan struct{})
	}
	times := make([]time.Time, 0, len(voters))
	for _, id := range voters {
		switch {
		case id == self:
			times = append(times, time.Now())
		case l.term == term:
			times = append(times, l.sent[id])
		default:
			times = append(times, time.Time{})
		}
	}
	if len(times) == 0 {
		return time.Time{}, false, l.acked
	}
	slices.SortFunc(times, func(a, b time.Time) int { return b.Compare(a) })
	return times[len(times)/2], l.void != term, l.acked
}

// LastHeartbeat returns when this leader sent the latest heartbeat that server id has answered, or the zero time if it
// has answered none.
func (h *Host) LastHeartbeat(id string) time.Time {
	term := h.Leadership().Term
	h.lease.mu.Lock()
	defer h.lease.mu.Unlock()
	if h.lease.term != term {
		return time.Time{}
	}
	return h.lease.sent[raft.ServerID(id)]
}

// ReadIndex implements Proposer.
func (h *Host) ReadIndex(ctx context.Context) (uint64, error) {
	began := time.Now()
	asked := false
	for {
		now := h.Leadership()
		if !now.Self {
			return 0, errNotLeader
		}
		at, usable, news := h.lease.confirmed(h.voters(), raft.ServerID(h.cfg.ID), now.Term)
		if !at.Before(began) || usable && time.Since(at) < h.lease.length {
			// Every write that was acknowledged before the call has already been applied here.
			return h.adapter.applied.Load(), nil
		}
		if !asked {
			// This makes Raft send heartbeats at once. Their answers wake the select below.
			h.raft.VerifyLeader()
			asked = true
		}
		select {
		case <-news:
		case <-now.Changed:
		case <-ctx.Done():
			return 0, ctx.Err()
		}
	}
}

// voters lists the ids of the latest configuration's voters.
func (h *Host) voters() []raft.ServerID {
	servers := h.raft.GetConfiguration().Configuration().Servers
	ids := make([]raft.ServerID, 0, len(servers))
	for _, s := range servers {
		if s.Suffrage == raft.Voter {
			ids = append(ids, s.ID)
		}
	}
	return ids
}

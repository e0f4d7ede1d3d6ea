package gossip

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/wake"
)

// table holds all known members and the subscribers to their changes.
type table struct {
	mu      sync.Mutex
	members map[string]*Member
	subs    map[*Subscription]struct{}
}

func newTable() *table {
	return &table{members: make(map[string]*Member), subs: make(map[*Subscription]struct{})}
}

// set makes m the state of its member and tells the subscribers.
func (t *table) set(kind EventType, m Member) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.members[m.ID] = &m
	t.tell(Event{kind, m})
}

// silent is the event type of a change that is not sent to subscribers.
const silent EventType = "silent"

// change applies f to a known member. f returns the resulting event, or "" for no change. change reports whether
// there was one.
func (t *table) change(id string, f func(m *Member) EventType) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	old, ok := t.members[id]
	if !ok {
		return false
	}
	m := *old
	kind := f(&m)
	if kind == "" {
		return false
	}
	t.members[id] = &m
	if kind != silent {
		t.tell(Event{kind, m})
	}
	return true
}

// tell sends an event to all subscribers. The caller holds mu.
func (t *table) tell(e Event) {
	for s := range t.subs {
		s.put(e)
	}
}

func (t *table) get(id string) (Member, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	m, ok := t.members[id]
	if !ok {
		return Member{}, false
	}
	return *m, true
}

// any reports whether f returns true for at least one member.
func (t *table) any(f func(m *Member) bool) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return seq.Any(maps.Values(t.members), f)
}

// list returns all members by id.
func (t *table) list() []Member {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.sorted()
}

// sorted returns the members sorted by id. The caller holds mu.
func (t *table) sorted() []Member {
	out := make([]Member, 0, len(t.members))
	for _, m := range t.members {
		out = append(out, *m)
	}
	slices.SortFunc(out, func(a, b Member) int { return cmp.Compare(a.ID, b.ID) })
	return out
}

// reap forgets members that have been gone for long, and the oldest departed ones if there are too many.
func (t *table) reap(now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	gone := slices.Collect(seq.Filter(maps.Values(t.members), func(m *Member) bool { return m.Status != StatusAlive }))
	slices.SortFunc(gone, func(a, b *Member) int { return a.Since.Compare(b.Since) })
	for i, m := range gone {
		memory := failedMemory
		if m.Status == StatusLeft {
			memory = leftMemory
		}
		if now.Sub(m.Since) > memory || len(gone)-i > maxGone {
			delete(t.members, m.ID)
			t.tell(Event{EventReap, *m})
		}
	}
}

// ErrClosed is returned by Next after Close.
var ErrClosed = errors.New("gossip: subscription closed")

// Subscription is a reader of events. One goroutine may use it.
type Subscription struct {
	table *table
	ready chan struct{} // has a token while something is pending

	mu      sync.Mutex
	order   []string // ids with a pending event, oldest first
	pending map[string]Event
	closed  bool
}

// subscribe returns a subscription whose first events describe the current state: a join event for each live member, and the
// latest event for each other member.
func (t *table) subscribe() *Subscription {
	s := &Subscription{table: t, ready: make(chan struct{}, 1), pending: make(map[string]Event)}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, m := range t.sorted() {
		s.put(Event{map[Status]EventType{StatusAlive: EventJoin, StatusFailed: EventFail, StatusLeft: EventLeave}[m.Status], m})
	}
	t.subs[s] = struct{}{}
	return s
}

// put queues e, and merges it with any pending event for the same member.
func (s *Subscription) put(e Event) {
	s.mu.Lock()
	defer s.mu.Unlock()
	before, waiting := s.pending[e.Member.ID]
	if !waiting {
		s.order = append(s.order, e.Member.ID)
	} else if before.Type == EventJoin && e.Type == EventUpdate {
		e.Type = EventJoin
	}
	s.pending[e.Member.ID] = e
	wake.Signal(s.ready)
}

// Next waits for events and returns all that are pending, oldest member first.
// It fails with ErrClosed or ctx's error.
func (s *Subscription) Next(ctx context.Context) ([]Event, error) {
	for {
		s.mu.Lock()
		closed := s.closed
		events := seq.Map(s.order, func(id string) Event { return s.pending[id] })
		s.order = nil
		clear(s.pending)
		s.mu.Unlock()
		switch {
		case closed:
			return nil, ErrClosed
		case len(events) > 0:
			return events, nil
		}
		select {
		case <-s.ready:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// Close ends the subscription.
func (s *Subscription) Close() {
	s.table.mu.Lock()
	delete(s.table.subs, s)
	s.table.mu.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.closed = true
	wake.Signal(s.ready)
}

// Package report batches allocation status updates for sending to a server.
//
// Contract and invariants:
//
//   - Only the newest status of an allocation is kept; nothing waits behind it.
//   - Next returns every status, again in each new session, until Acked confirms that the servers have it.
//   - Later reports have a higher Order, across sessions and (by the clock) across agent restarts, so servers
//     can recognize a late or duplicate report.
//   - The first change after a quiet period is sent at once; further ones are batched for Gather. A change
//     that is not urgent waits up to Linger for others to join it.
//   - Memory is bounded by the allocations of one node.
//
// Example:
//
//	q := report.New()
//	q.Put(update, true)
//	q.Reset()                          // a session begins: everything unconfirmed goes again
//	seq, updates, err := q.Next(ctx)   // send them
//	ids := q.Acked(seq)                // these are known to the servers
package report

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
)

const (
	// Gather is how long changes are batched after a report. Starting a task takes about as long, so a burst of starts needs few reports.
	Gather = 10 * time.Millisecond
	// Linger is the longest that a non-urgent update, such as a task event, is delayed.
	Linger = 200 * time.Millisecond
	// MaxBatch bounds the updates of one report.
	MaxBatch = 512
	// maxInFlight limits the number of unconfirmed reports. When the servers are slow to commit, updates are batched into
	// larger reports instead.
	maxInFlight = 4
)

// entry is the newest status of one allocation.
type entry struct {
	update *model.AllocUpdate
	sent   uint64 // number of the report that carried this update; 0 if unsent
	urgent bool
}

// Queue holds the allocation updates that the servers have not acknowledged. It is safe for concurrent use.
type Queue struct {
	now func() time.Time

	mu       sync.Mutex
	entries  map[string]*entry
	first    uint64 // all report sequence numbers (Order) are greater than this
	seq      uint64 // the sequence number (Order) of the last report
	inFlight map[uint64]bool
	last     time.Time // when the last report was sent
	since    time.Time // oldest unsent change that is not urgent
	urgent   bool
	wake     chan struct{}
}

// New makes an empty queue.
func New() *Queue { return NewAt(time.Now) }

// NewAt makes an empty queue with a clock of its own, for the simulator.
func NewAt(now func() time.Time) *Queue {
	// Start the report sequence numbers at the current time in microseconds. An agent sends less than one report per
	// microsecond, so this exceeds all numbers from its earlier runs.
	first := uint64(max(now().UnixMicro(), 0))
	return &Queue{now: now, entries: map[string]*entry{}, inFlight: map[uint64]bool{}, wake: make(chan struct{}, 1), first: first, seq: first}
}

// From returns the report sequence number (Order) at which this run of the agent began. Only this run's reports have
// a greater one.
func (q *Queue) From() uint64 { return q.first }

// Beyond ensures that future reports have a sequence number (Order) greater than one that the servers have already
// seen, even if the clock was set back before the agent started.
func (q *Queue) Beyond(order uint64) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.seq = max(q.seq, order)
}

// Put replaces an allocation's status. update must not be changed afterwards.
func (q *Queue) Put(update *model.AllocUpdate, urgent bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if old := q.entries[update.ID]; old != nil && old.sent == 0 {
		urgent = urgent || old.urgent
	}
	q.entries[update.ID] = &entry{update: update, urgent: urgent}
	q.note(urgent)
	wake.Signal(q.wake)
}

func (q *Queue) note(urgent bool) {
	q.urgent = q.urgent || urgent
	if q.since.IsZero() {
		q.since = q.now()
	}
}

// Has reports whether the servers have yet to confirm an allocation's newest status.
func (q *Queue) Has(id string) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.entries[id] != nil
}

// Drop forgets an allocation: the servers do not know it any more.
func (q *Queue) Drop(id string) {
	q.mu.Lock()
	defer q.mu.Unlock()
	delete(q.entries, id)
}

// Reset marks all unacknowledged updates for resending. It is called when a new session begins.
func (q *Queue) Reset() {
	q.mu.Lock()
	defer q.mu.Unlock()
	clear(q.inFlight)
	q.last = time.Time{}
	q.since = time.Time{}
	q.urgent = false
	for _, e := range q.entries {
		e.sent = 0
		q.note(true)
	}
	wake.Signal(q.wake)
}

// Next waits for changes and returns the next report. Only the sending goroutine may call it.
func (q *Queue) Next(ctx context.Context) (seq uint64, updates []*model.AllocUpdate, err error) {
	for {
		seq, updates, wait := q.Poll()
		if wait == 0 {
			return seq, updates, nil
		}
		var timeout <-chan time.Time
		if wait > 0 {
			timeout = time.After(wait)
		}
		select {
		case <-q.wake:
		case <-timeout:
		case <-ctx.Done():
			return 0, nil, ctx.Err()
		}
	}
}

// Poll is like Next, but does not block. It returns the next report, or else how long to wait for one. A negative duration
// means to wait until an update is put or acknowledged.
func (q *Queue) Poll() (seq uint64, updates []*model.AllocUpdate, wait time.Duration) {
	if wait = q.due(q.now()); wait != 0 {
		return 0, nil, wait
	}
	seq, updates = q.take()
	return seq, updates, 0
}

// due returns how long to wait before the next report: 0 = now, < 0 = nothing to do.
func (q *Queue) due(now time.Time) time.Duration {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.since.IsZero() || len(q.inFlight) >= maxInFlight {
		return -1
	}
	at := q.last.Add(Gather)
	if !q.urgent {
		if late := q.since.Add(Linger); late.After(at) {
			at = late
		}
	}
	return max(at.Sub(now), 0)
}

// take builds the next report from at most MaxBatch unsent updates, in order of allocation id.
func (q *Queue) take() (uint64, []*model.AllocUpdate) {
	q.mu.Lock()
	defer q.mu.Unlock()
	var unsent []*entry
	for _, e := range q.entries {
		if e.sent == 0 {
			unsent = append(unsent, e)
		}
	}
	slices.SortFunc(unsent, func(a, b *entry) int { return strings.Compare(a.update.ID, b.update.ID) })
	rest := unsent[min(len(unsent), MaxBatch):]
	unsent = unsent[:len(unsent)-len(rest)]
	q.seq++
	q.last = q.now()
	q.since = time.Time{}
	q.urgent = false
	for _, e := range rest {
		q.note(e.urgent)
	}
	updates := make([]*model.AllocUpdate, len(unsent))
	for i, e := range unsent {
		e.sent = q.seq
		numbered := *e.update
		numbered.Order = q.seq
		updates[i] = &numbered
	}
	if len(updates) > 0 {
		q.inFlight[q.seq] = true
	}
	return q.seq, updates
}

// Acked records that the servers have committed all reports up to seq. It returns the newly confirmed updates that have not been superseded.
func (q *Queue) Acked(seq uint64) []*model.AllocUpdate {
	q.mu.Lock()
	defer q.mu.Unlock()
	maps.DeleteFunc(q.inFlight, func(s uint64, _ bool) bool { return s <= seq })
	var known []*model.AllocUpdate
	for id, e := range q.entries {
		if e.sent != 0 && e.sent <= seq {
			known = append(known, e.update)
			delete(q.entries, id)
		}
	}
	wake.Signal(q.wake)
	return known
}

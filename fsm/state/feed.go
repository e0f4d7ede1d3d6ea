package state

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/steppe-project/steppe/model"
)

// FeedChanges limits the changes kept for subscribers. It covers more than a second at the heaviest load (100,000
// placements a second), and takes about 10 MB plus the replaced rows. The latest entry is always kept whole until
// it has been read.
const FeedChanges = 1 << 17

// FeedBytes limits the size of the replaced and deleted rows that the feed retains so that event streams can
// resume. For rows that a subscriber has not read yet, the limit is feedUnreadBytes.
const (
	FeedBytes       = 32 << 20
	feedUnreadBytes = 128 << 20
)

// maxChangesPerRead limits the changes returned by one Next, unless a single entry has more. It amortizes the call while
// keeping subscribers responsive.
const maxChangesPerRead = 1 << 14

// ErrLagged is returned to a subscriber that fell so far behind that unread changes were dropped, or after a
// restore replaced the state. The subscriber must subscribe again and start from the new snapshot.
var ErrLagged = errors.New("state: subscriber lagged behind the change feed")

// ErrRestored is the ErrLagged after a restore, which is no fault of the subscriber.
var ErrRestored = fmt.Errorf("%w: the state was restored", ErrLagged)

// ErrClosed is returned by Next after Close.
var ErrClosed = errors.New("state: subscription closed")

// feed retains the changes of the latest entries. A subscriber has only a position in it, so a stuck one uses no
// memory of its own.
type feed struct {
	mu      sync.Mutex
	batches []batch
	start   uint64 // sequence number of batches[0]
	total   int    // changes in batches
	bytes   int64  // total size of batches
	churn   Churn
	lost    uint64 // index of the newest entry that was dropped
	lostErr error  // the error for subscribers that missed it
	subs    map[*Subscription]struct{}
}

// batch holds the changes of one entry, in order.
type batch struct {
	index   uint64
	tables  tableSet
	changes []Change
	runs    []run
	bytes   int64 // size of the rows that it replaced or deleted
}

// Churn is an estimate of the total bytes of the rows that were replaced or deleted in a store.
type Churn struct{ Replaced, Deleted int64 }

// Total returns the sum of the replaced and deleted bytes.
func (c Churn) Total() int64 { return c.Replaced + c.Deleted }

// churnOf estimates the memory that retaining changes keeps alive. New rows do not count, because they are either in
// the state or counted by a later change.
func churnOf(changes []Change) (c Churn) {
	var counted *model.Job // neighbouring allocations share their job
	for i := range changes {
		row, ok := changes[i].Before.(interface{ Msgsize() int })
		if !ok {
			continue
		}
		size := int64(row.Msgsize())
		if a, ok := row.(*model.Allocation); ok && a.Job != nil && a.Job != counted {
			if after, _ := changes[i].After.(*model.Allocation); after == nil || after.Job != a.Job {
				counted, size = a.Job, size+int64(a.Job.Msgsize())
			}
		}
		if changes[i].After == nil {
			c.Deleted += size
		} else {
			c.Replaced += size
		}
	}
	return c
}

// run is a sequence of consecutive changes to one table.
type run struct {
	table   tableSet
	changes []Change
}

// runsOf splits changes into runs, and returns the set of all their tables.
func runsOf(changes []Change) (runs []run, set tableSet) {
	for i, first := 0, 0; i < len(changes); i++ {
		if next := i + 1; next == len(changes) || changes[next].Table != changes[i].Table {
			table := tableBits[changes[i].Table]
			runs = append(runs, run{table, changes[first:next:next]})
			set = set.union(table)
			first = next
		}
	}
	return runs, set
}

// tableSet is a set of tables. Each has the bit that tableBits names.
type tableSet [2]uint64

func (a tableSet) union(b tableSet) tableSet { return tableSet{a[0] | b[0], a[1] | b[1]} }

func (a tableSet) overlaps(b tableSet) bool { return a[0]&b[0]|a[1]&b[1] != 0 }

func newTableSet(tables []Table) tableSet {
	if len(tables) == 0 {
		return tableSet{^uint64(0), ^uint64(0)}
	}
	var set tableSet
	for _, t := range tables {
		set = set.union(tableBits[t])
	}
	return set
}

// append adds an entry's changes; publish runs under the lock, so that a new
// subscriber's snapshot and position always agree.
func (f *feed) append(index uint64, changes []Change, publish func()) {
	runs, set := runsOf(changes)
	churn := churnOf(changes)
	f.mu.Lock()
	defer f.mu.Unlock()
	publish()
	if len(changes) == 0 {
		return
	}
	at := f.start + uint64(len(f.batches))
	f.batches = append(f.batches, batch{index, set, changes, runs, churn.Total()})
	f.total += len(changes)
	f.bytes += churn.Total()
	f.churn = Churn{f.churn.Replaced + churn.Replaced, f.churn.Deleted + churn.Deleted}
	for sub := range f.subs {
		if sub.tables.overlaps(set) {
			sub.signal()
		} else if sub.next == at {
			sub.next++ // skip the entry, so that unrelated tables cannot make the subscriber lag
		}
	}
	f.trim()
}

// trim drops the oldest entries that are beyond the bounds; the lock is held.
func (f *feed) trim() {
	if f.total <= FeedChanges && f.bytes <= FeedBytes {
		return
	}
	unread := f.start + uint64(len(f.batches))
	for sub := range f.subs {
		if sub.next >= f.start {
			unread = min(unread, sub.next)
		}
	}
	for f.bytes > FeedBytes && f.start < unread || len(f.batches) > 1 && (f.total > FeedChanges || f.bytes > feedUnreadBytes) {
		oldest := &f.batches[0]
		f.total -= len(oldest.changes)
		f.bytes -= oldest.bytes
		f.lost, f.lostErr = oldest.index, ErrLagged
		*oldest = batch{}
		f.batches, f.start = f.batches[1:], f.start+1
	}
}

// TrimFeed drops the changes beyond FeedBytes that no subscriber still needs. Every write does this too.
func (s *Store) TrimFeed() {
	s.feed.mu.Lock()
	defer s.feed.mu.Unlock()
	s.feed.trim()
}

// Churn returns the estimated total size of the rows that have been replaced or deleted so far.
func (s *Store) Churn() Churn {
	s.feed.mu.Lock()
	defer s.feed.mu.Unlock()
	return s.feed.churn
}

// reset empties the feed after the state was replaced by a snapshot at index.
func (f *feed) reset(index uint64, publish func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	publish()
	f.start += uint64(len(f.batches)) + 1 // invalidates the position of every subscriber
	f.batches = nil
	f.total = 0
	f.bytes = 0
	f.lost = index
	f.lostErr = ErrRestored
	for sub := range f.subs {
		sub.signal()
	}
}

// Subscription is a reader's place in the change feed. One goroutine may use it.
type Subscription struct {
	feed   *feed
	tables tableSet
	next   uint64 // sequence number of the next batch
	closed bool
	ready  chan struct{}
}

// Subscribe returns the current state and a subscription to all later changes of the given tables, or of all tables if none is
// given. No change is missed in between. The caller must close the subscription.
func (s *Store) Subscribe(tables ...Table) (*Snapshot, *Subscription) {
	f := &s.feed
	f.mu.Lock()
	defer f.mu.Unlock()
	return s.current.Load(), f.subscribe(tables, f.start+uint64(len(f.batches)))
}

// SubscribeFrom returns a subscription that starts with the retained changes after index. gapless is false if some
// of those were already dropped. The caller must close the subscription.
func (s *Store) SubscribeFrom(index uint64, tables ...Table) (sub *Subscription, gapless bool) {
	f := &s.feed
	f.mu.Lock()
	defer f.mu.Unlock()
	at := 0
	for at < len(f.batches) && f.batches[at].index <= index {
		at++
	}
	return f.subscribe(tables, f.start+uint64(at)), index >= f.lost
}

func (f *feed) subscribe(tables []Table, next uint64) *Subscription {
	sub := &Subscription{feed: f, tables: newTableSet(tables), next: next, ready: make(chan struct{}, 1)}
	f.subs[sub] = struct{}{}
	return sub
}

// signal wakes Next; the feed's lock is held.
func (sub *Subscription) signal() {
	select {
	case sub.ready <- struct{}{}:
	default:
	}
}

// Next waits for changes and returns those of one or more whole entries, in
// order. The slice may be shared: do not write to it. It fails with ErrLagged, ErrClosed or ctx's error.
func (sub *Subscription) Next(ctx context.Context) ([]Change, error) {
	for {
		changes, err := sub.Poll()
		if err != nil || len(changes) > 0 {
			return changes, err
		}
		select {
		case <-sub.ready:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// Ready is signalled when Poll may have something to return.
func (sub *Subscription) Ready() <-chan struct{} { return sub.ready }

// Poll is a non-blocking Next. It returns no changes and no error if nothing is pending.
func (sub *Subscription) Poll() ([]Change, error) { return sub.poll(maxChangesPerRead) }

// PollOne is like Poll, but returns one published batch, and so saves copying several into one slice.
func (sub *Subscription) PollOne() ([]Change, error) { return sub.poll(0) }

func (sub *Subscription) poll(limit int) ([]Change, error) {
	f := sub.feed
	f.mu.Lock()
	defer f.mu.Unlock()
	if sub.closed {
		return nil, ErrClosed
	}
	if sub.next < f.start {
		return nil, f.lostErr
	}
	var out []Change
	for sub.next < f.start+uint64(len(f.batches)) {
		b := &f.batches[sub.next-f.start]
		if b.tables.overlaps(sub.tables) {
			if len(out) > 0 && len(out)+len(b.changes) > limit {
				sub.signal()
				return out, nil
			}
			out = sub.pick(out, b)
		}
		sub.next++
	}
	return out, nil
}

// pick appends those changes in the batch that affect the subscribed tables. If the result is one contiguous range, it shares
// the batch's slice instead of copying it.
func (sub *Subscription) pick(out []Change, b *batch) []Change {
	if len(out) == 0 && sub.tables.union(b.tables) == sub.tables {
		return b.changes[:len(b.changes):len(b.changes)]
	}
	for _, r := range b.runs {
		switch {
		case !r.table.overlaps(sub.tables):
		case len(out) == 0:
			out = r.changes
		default:
			if len(out)+len(r.changes) > cap(out) {
				out = slices.Grow(out, len(b.changes)) // leave room for the rest of the batch
			}
			out = append(out, r.changes...)
		}
	}
	return out
}

// Close ends the subscription.
func (sub *Subscription) Close() {
	f := sub.feed
	f.mu.Lock()
	defer f.mu.Unlock()
	sub.closed = true
	delete(f.subs, sub)
	sub.signal()
}

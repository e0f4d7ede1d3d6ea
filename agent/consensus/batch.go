package consensus

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
)

// proposal holds the commands of one Propose call. A call that is too large for one entry is split into several
// proposals.
type proposal struct {
	ctx  context.Context
	cmds []fsm.Command
	size int
	done chan result     // buffered: the batcher never waits
	hung <-chan struct{} // closed if the disk hangs, so that the caller stops waiting
}

// result is the outcome of a proposal.
type result struct {
	outcomes []fsm.Outcome
	err      error
}

// batcher combines waiting proposals into one log entry (group commit).
//
//	Propose ──► queue ──► gather ──► raft.Apply ──► flight ──► settle ──► callers
//	                         ▲                                    │
//	                         └───────────── slots ◄───────────────┘
type batcher struct {
	wall  func() time.Time // the wall clock, to which a rewind resets the log's time
	apply func(data []byte) raft.ApplyFuture
	now   func() time.Time
	last  func() int64    // time of the last entry applied
	disk  func() *error   // returns the log's latest write error
	ended <-chan struct{} // closed when Raft has shut down

	mu       sync.Mutex
	open     error         // returned to new proposals; nil while they are accepted
	hung     chan struct{} // shared with new proposals; closed and replaced when the disk hangs
	queue    []*proposal
	bytes    int
	commands int
	wake     chan struct{} // has a token while the queue may be non-empty

	turn    chan struct{} // a lock that gather and pause hold while they acquire slots
	slots   chan struct{} // one token per burst of entries given to raft
	flight  chan flight
	stamped int64 // timestamp of the last entry; only gather uses it
}

// flight is an entry that has been submitted to Raft and is not applied yet. One without a future ends a burst.
type flight struct {
	future    raft.ApplyFuture
	proposals []*proposal
	disk      *error // the result of batcher.disk when the entry was submitted
}

func newBatcher(apply func([]byte) raft.ApplyFuture, now func() time.Time, last func() int64, disk func() *error, ended <-chan struct{}) *batcher {
	return &batcher{
		apply: apply, now: now, last: last, disk: disk, ended: ended, open: errNotLeader, hung: make(chan struct{}),
		wake: make(chan struct{}, 1), turn: make(chan struct{}, 1),
		slots: make(chan struct{}, maxEntriesInFlight), flight: make(chan flight, maxEntriesInFlight*(maxAppendEntries+1)),
	}
}

// gate accepts new proposals if err is nil, and otherwise rejects them with err. Queued proposals are rejected
// too, which is safe because Raft has not seen them.
func (b *batcher) gate(err error) {
	b.mu.Lock()
	b.open = err
	var waiting []*proposal
	if err != nil {
		waiting = b.queue
		b.queue = nil
		b.bytes = 0
		b.commands = 0
	}
	b.mu.Unlock()
	for _, p := range waiting {
		p.done <- result{err: err}
	}
}

// abandon releases the callers that are waiting for their entries. It is called when the disk hangs, because Raft
// then hangs too.
func (b *batcher) abandon() {
	b.mu.Lock()
	defer b.mu.Unlock()
	close(b.hung)
	b.hung = make(chan struct{})
}

// propose queues cmds in parts of at most one entry each and waits for all.
func (b *batcher) propose(ctx context.Context, cmds []fsm.Command) ([]fsm.Outcome, error) {
	parts, err := split(ctx, cmds)
	if err != nil {
		return nil, err
	}
	if err := b.enqueue(parts); err != nil {
		return nil, err
	}
	if len(parts) == 1 {
		return parts[0].wait(ctx)
	}
	outcomes := make([]fsm.Outcome, 0, len(cmds))
	for i, p := range parts {
		out, err := p.wait(ctx)
		if err != nil {
			if i > 0 && !errors.Is(err, ErrUnknownOutcome) && ctx.Err() == nil {
				// Earlier commands of this call have been applied, so report an unknown outcome rather than a clean failure.
				err = unknown("a part of the commands failed", err)
			}
			return nil, err
		}
		outcomes = append(outcomes, out...)
	}
	return outcomes, nil
}

func (p *proposal) wait(ctx context.Context) ([]fsm.Outcome, error) {
	select {
	case r := <-p.done:
		return r.outcomes, r.err
	case <-p.hung:
		return nil, unknown("the leader cannot write its log", errors.New("its disk hangs"))
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// split cuts cmds into parts that fit an entry and checks their sizes.
func split(ctx context.Context, cmds []fsm.Command) ([]*proposal, error) {
	if len(cmds) == 0 {
		return nil, model.Errorf(model.CodeInvalid, "the proposal has no commands")
	}
	var parts []*proposal
	p := &proposal{ctx: ctx, done: make(chan result, 1)}
	start := 0
	for i := range cmds {
		size := cmds[i].Size()
		if size > MaxCommandBytes {
			return nil, model.Errorf(model.CodeInvalid, "the change has %d bytes, and the limit is %d", size, MaxCommandBytes)
		}
		if len(cmds[i].RequestID) > fsm.MaxRequestIDBytes {
			return nil, model.Errorf(model.CodeInvalid, "a request id has at most %d bytes", fsm.MaxRequestIDBytes)
		}
		if i > start && (p.size+size > MaxEntryBytes || i-start >= MaxEntryCommands) {
			p.cmds = cmds[start:i]
			parts = append(parts, p)
			p = &proposal{ctx: ctx, done: make(chan result, 1)}
			start = i
		}
		p.size += size
	}
	p.cmds = cmds[start:]
	return append(parts, p), nil
}

func (b *batcher) enqueue(parts []*proposal) error {
	bytes, commands := 0, 0
	for _, p := range parts {
		bytes += p.size
		commands += len(p.cmds)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case b.open != nil:
		return b.open
	case len(b.queue) > 0 && (b.bytes+bytes > maxQueueBytes || b.commands+commands > maxQueueCommands):
		return model.Errorf(model.CodeUnavailable, "too many changes are waiting to be written (%d); try again later", b.commands)
	}
	for _, p := range parts {
		p.hung = b.hung
	}
	b.queue = append(b.queue, parts...)
	b.bytes += bytes
	b.commands += commands
	wake.Signal(b.wake)
	return nil
}

// Commands with the same Command.Apart key must not share a log entry. maxApart limits how many distinct keys one
// entry may have, and how many proposals may be skipped and left for the next entry.
const maxApart = 256

// conflicts reports whether p must wait for a later log entry, because one of its Command.Apart keys is already in
// this entry or the entry would exceed maxApart keys. Otherwise it adds p's keys to the map.
func (p *proposal) conflicts(conflicts map[string]bool) bool {
	for i := range p.cmds {
		if name := p.cmds[i].Apart; name != "" && (conflicts[name] || len(conflicts) >= maxApart) {
			return true
		}
	}
	for i := range p.cmds {
		if name := p.cmds[i].Apart; name != "" {
			conflicts[name] = true
		}
	}
	return false
}

// take removes the proposals for the next entry from the queue. It drops those whose context is done, and leaves
// those that must not share an entry with an earlier one.
func (b *batcher) take() []*proposal {
	b.mu.Lock()
	defer b.mu.Unlock()
	var batch, stay []*proposal
	size, commands, n := 0, 0, 0
	apart := make(map[string]bool)
	for _, p := range b.queue {
		gone := p.ctx.Err() != nil
		full := len(batch) > 0 && (size+p.size > MaxEntryBytes || commands+len(p.cmds) > MaxEntryCommands)
		if !gone && (full || len(stay) >= maxApart) {
			break
		}
		n++
		if !gone && p.conflicts(apart) {
			stay = append(stay, p)
			continue
		}
		b.bytes -= p.size
		b.commands -= len(p.cmds)
		if gone {
			continue // its caller has already returned the context's error
		}
		batch = append(batch, p)
		size += p.size
		commands += len(p.cmds)
	}
	// The skipped proposals move to the front of the queue.
	copy(b.queue[n-len(stay):n], stay)
	n -= len(stay)
	clear(b.queue[:n])
	if b.queue = b.queue[n:]; len(b.queue) == 0 {
		b.queue = nil
	}
	return batch
}

// acquireSlot waits until another log entry may be submitted to Raft. If little is queued, it waits until no entry is in
// flight, so that the batch can grow. It returns false if ctx is done.
func (b *batcher) acquireSlot(ctx context.Context) bool {
	b.mu.Lock()
	free := 1
	if b.bytes < minParallelBytes {
		free = maxEntriesInFlight
	}
	b.mu.Unlock()
	if !b.takeSlots(ctx, free) {
		return false
	}
	b.releaseSlots(free - 1)
	return true
}

// takeSlots acquires n of the slots that limit the log entries in flight. If ctx is done first, it acquires none.
func (b *batcher) takeSlots(ctx context.Context, n int) bool {
	select {
	case b.turn <- struct{}{}:
		defer func() { <-b.turn }()
	case <-ctx.Done():
		return false
	}
	for taken := range n {
		select {
		case b.slots <- struct{}{}:
		case <-ctx.Done():
			b.releaseSlots(taken)
			return false
		}
	}
	return true
}

func (b *batcher) releaseSlots(n int) {
	for range n {
		<-b.slots
	}
}

// pause waits until no entry is in flight, and keeps proposals in the queue until resume is called.
func (b *batcher) pause(ctx context.Context) (resume func(), err error) {
	if !b.takeSlots(ctx, maxEntriesInFlight) {
		return nil, ctx.Err()
	}
	return func() { b.releaseSlots(maxEntriesInFlight) }, nil
}

// gather builds log entries and submits them to Raft until ctx is done. It first waits until Raft may take another entry, and
// only then reads the queue, so that the entry includes everything that arrived during the wait.
func (b *batcher) gather(ctx context.Context) {
	defer close(b.flight)
	for {
		select {
		case <-b.wake:
		case <-ctx.Done():
			return
		}
		for {
			if !b.acquireSlot(ctx) {
				return
			}
			burst := b.takeBurst()
			if len(burst) == 0 {
				<-b.slots
				break
			}
			for _, batch := range burst {
				b.send(batch)
			}
			b.flight <- flight{}
		}
	}
}

// takeBurst returns the proposals of the entries that go to Raft together. Usually that is one entry. But small commands that must
// not share an entry can still share a sync of the log.
func (b *batcher) takeBurst() (burst [][]*proposal) {
	for size, more := 0, true; more && size < minParallelBytes && len(burst) < maxAppendEntries; {
		batch := b.take()
		if len(batch) == 0 {
			break
		}
		burst, more = append(burst, batch), false
		for _, p := range batch {
			size += p.size
			more = more || p.cmds[0].Apart != ""
		}
	}
	return burst
}

// send encodes a batch and submits it to Raft.
func (b *batcher) send(batch []*proposal) {
	cmds := batch[0].cmds
	if len(batch) > 1 {
		cmds = nil
		for _, p := range batch {
			cmds = append(cmds, p.cmds...)
		}
	}
	rewinds := rewindsClock(cmds)
	b.stamp(rewinds)
	data, err := fsm.EncodeEntry(b.stamped, cmds)
	if err != nil {
		for _, p := range batch {
			p.done <- result{err: err}
		}
		return
	}
	disk := b.disk()
	future := b.apply(data)
	if rewinds {
		// Wait until the rewind is applied, or the next entry would get the wrong time again. settle reports any error.
		_ = awaitOr(future, b.ended)
	}
	b.flight <- flight{future, batch, disk}
}

// stamp chooses the time of the next entry. Times increase along the log, except where an operator rewinds them.
func (b *batcher) stamp(rewinds bool) {
	now := b.now().UnixNano()
	switch {
	case rewinds:
		b.stamped = b.wall().UnixNano()
	case b.stamped-now > int64(MaxClockStep/2): // another leader has set the cluster's time back since our last entry
		b.stamped = max(now, b.last()+1)
	default:
		b.stamped = max(now, b.stamped+1, b.last()+1)
	}
}

// settle waits for each submitted entry and delivers the outcomes to the callers. It returns only after gather has returned.
func (b *batcher) settle() {
	for f := range b.flight {
		if f.future == nil {
			<-b.slots
			continue
		}
		err := awaitOr(f.future, b.ended)
		var outcomes []fsm.Outcome
		if err == nil {
			switch r := f.future.Response().(type) {
			case []fsm.Outcome:
				outcomes = r
			case error:
				err = r
			}
		}
		if err != nil {
			err = explainApply(err, b.diskSince(f.disk))
		}
		for _, p := range f.proposals {
			if err != nil {
				p.done <- result{err: err}
				continue
			}
			p.done <- result{outcomes: outcomes[:len(p.cmds):len(p.cmds)]}
			outcomes = outcomes[len(p.cmds):]
		}
	}
}

// diskSince returns the log's latest write error if it differs from before, and otherwise nil.
func (b *batcher) diskSince(before *error) error {
	if now := b.disk(); now != nil && now != before {
		return *now
	}
	return nil
}

package keylock

import (
	"container/list"
	"context"
	"slices"
	"sync"
)

// Pool shares slots fairly between parties, such as namespaces or tokens. A party gets a slot only while it holds fewer slots
// than are free. So it holds at most half of the pool, rounded up, and cannot starve the others. Waiting parties are served
// round-robin, and the waiters of one party in order.
//
// A caller may take several slots at once, such as one for each byte. It gets them on the same condition as a single one, so
// that small requests cannot starve a large one. A party, and the pool, can therefore exceed their limits by one request.
type Pool struct {
	mu      sync.Mutex
	free    int
	held    map[string]int
	waiters map[string]*list.List // lists of claims
	turns   []string              // the keys of waiters, the next to be served first
}

// claim is a wait for slots. Closing the channel grants them.
type claim struct {
	slots   int
	granted chan struct{}
}

// NewPool returns a pool with a number of slots.
func NewPool(slots int) *Pool {
	return &Pool{free: slots, held: map[string]int{}, waiters: map[string]*list.List{}}
}

// TryAcquire takes a slot of the pool without waiting, if one is available to the caller identified by party. Calling release
// more than once is harmless.
func (p *Pool) TryAcquire(party string) (release func(), ok bool) { return p.TryAcquireN(party, 1) }

// TryAcquireN is TryAcquire for several slots.
func (p *Pool) TryAcquireN(party string, slots int) (release func(), ok bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.take(party, slots) {
		return nil, false
	}
	return p.releaser(party, slots), true
}

// Acquire waits for a free slot of the pool, or returns ctx's error. Calling release more than once is harmless.
func (p *Pool) Acquire(ctx context.Context, party string) (release func(), err error) {
	return p.AcquireN(ctx, party, 1)
}

// AcquireN is Acquire for several slots.
func (p *Pool) AcquireN(ctx context.Context, party string, slots int) (release func(), err error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.take(party, slots) {
		return p.releaser(party, slots), nil
	}
	if p.waiters[party] == nil {
		p.waiters[party] = list.New()
		p.turns = append(p.turns, party)
	}
	granted := make(chan struct{})
	waiter := p.waiters[party].PushBack(claim{slots, granted})

	p.mu.Unlock()
	select {
	case <-granted:
	case <-ctx.Done():
	}
	p.mu.Lock()

	if ctx.Err() == nil {
		return p.releaser(party, slots), nil
	}
	select {
	case <-granted:
		p.giveBack(party, slots)
	default:
		p.dequeue(party, waiter)
	}
	return nil, ctx.Err()
}

func (p *Pool) releaser(party string, slots int) func() {
	return sync.OnceFunc(func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.giveBack(party, slots)
	})
}

func (p *Pool) hasRoom(party string) bool { return p.held[party] < p.free }

// take cannot jump the queue, because giveBack has already served every waiter that may have a slot.
func (p *Pool) take(party string, slots int) bool {
	if !p.hasRoom(party) {
		return false
	}
	p.held[party] += slots
	p.free -= slots
	return true
}

func (p *Pool) giveBack(party string, slots int) {
	p.free += slots
	p.held[party] -= slots
	if p.held[party] == 0 {
		delete(p.held, party)
	}
	p.endTurn(party)
	for {
		i := slices.IndexFunc(p.turns, p.hasRoom)
		if i < 0 {
			return
		}
		next := p.turns[i]
		waiter := p.waiters[next].Front()
		wanted := waiter.Value.(claim)
		p.take(next, wanted.slots)
		close(wanted.granted)
		p.dequeue(next, waiter)
		p.endTurn(next)
	}
}

// endTurn moves a party to the back of the queue.
func (p *Pool) endTurn(party string) {
	if i := slices.Index(p.turns, party); i >= 0 {
		p.turns = append(slices.Delete(p.turns, i, i+1), party)
	}
}

func (p *Pool) dequeue(party string, waiter *list.Element) {
	p.waiters[party].Remove(waiter)
	if p.waiters[party].Len() == 0 {
		delete(p.waiters, party)
		p.turns = slices.DeleteFunc(p.turns, func(other string) bool { return other == party })
	}
}

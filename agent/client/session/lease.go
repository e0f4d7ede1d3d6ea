package session

import (
	"sync"
	"time"

	"github.com/steppe-project/steppe/model"
)

// Lease is the node's view of its own lease, across sessions. It is safe for concurrent use.
type Lease struct {
	now  func() time.Time
	keep func(from time.Time, ttl time.Duration)

	mu   sync.Mutex
	held model.HeldLease
	// foreign is true while the session is with servers of another cluster. own is the lease that the node's own
	// cluster had confirmed before that session began.
	own     model.HeldLease
	foreign bool
}

// NewLease restores a lease of length ttl. The argument from is the time at which its last confirmed renewal was
// sent; both are zero if there was none. now must be a monotonic clock that keeps running during suspend. keep, if
// set, is called to persist each new from and ttl.
func NewLease(from time.Time, ttl time.Duration, now func() time.Time, keep func(time.Time, time.Duration)) *Lease {
	return &Lease{now: now, keep: keep, held: model.RestoreLease(from, ttl)}
}

// State returns the time since the node's own cluster last confirmed the lease, and how long a confirmed lease
// lasts.
func (l *Lease) State() (silent, lasts time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	held := &l.held
	if l.foreign {
		held = &l.own
	}
	return held.Silent(l.now()), held.Lasts()
}

// Foreign records whether the session's servers belong to another cluster. Their confirmations then do not count,
// because the node's own cluster hears nothing from it and will replace its allocations.
func (l *Lease) Foreign(foreign bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.foreign = foreign
}

// IsForeign returns the value last passed to Foreign.
func (l *Lease) IsForeign() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.foreign
}

func (l *Lease) begin(ttl time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.foreign {
		l.own = l.held
	}
	l.held.Begin(ttl)
}

func (l *Lease) sent(seq uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.held.Sent(seq, l.now())
}

func (l *Lease) confirmed(seq uint64, ttl time.Duration) {
	l.mu.Lock()
	later := l.held.Confirmed(seq, ttl)
	from := l.held.From()
	lasts := l.held.TTL()
	l.mu.Unlock()
	if later && l.keep != nil {
		l.keep(from, lasts)
	}
}

// away extends the lease by the grace period that the servers promised, and persists it for the agent's next run.
func (l *Lease) away(sent time.Time, grace time.Duration) {
	l.mu.Lock()
	l.held.Away(sent, l.now(), grace)
	own := !l.foreign
	from := l.held.From()
	ttl := l.held.TTL()
	l.mu.Unlock()
	if own && !from.IsZero() && l.keep != nil {
		l.keep(from, ttl)
	}
}

func (l *Lease) back() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.held.Back(l.now())
}

// Package keylock provides per-key locks and shared semaphores. Waiters are served in turn, a waiter leaves the queue when its
// context ends, and unused keys take no memory.
package keylock

import (
	"context"
	"sync"
)

// Set has a lock for each key. Its zero value is ready for use.
type Set[Key comparable] struct {
	mu    sync.Mutex
	locks map[Key]*lock
}

type lock struct {
	held  chan struct{} // a channel serves its blocked senders in order
	users int           // number of callers that hold or wait for the lock
}

// Lock acquires the lock for a key, in order of arrival, or returns ctx's error if ctx ends while waiting. An uncontended lock
// is acquired even if ctx has already ended.
func (s *Set[Key]) Lock(ctx context.Context, key Key) (unlock func(), err error) {
	l := s.use(key, 1)
	unlock = func() {
		<-l.held
		s.use(key, -1)
	}
	select {
	case l.held <- struct{}{}:
		return unlock, nil
	default:
	}
	select {
	case l.held <- struct{}{}:
		return unlock, nil
	case <-ctx.Done():
		s.use(key, -1)
		return nil, ctx.Err()
	}
}

// use adjusts a key's reference count, and returns its lock.
func (s *Set[Key]) use(key Key, change int) *lock {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.locks == nil {
		s.locks = map[Key]*lock{}
	}
	l := s.locks[key]
	if l == nil {
		l = &lock{held: make(chan struct{}, 1)}
		s.locks[key] = l
	}
	l.users += change
	if l.users == 0 {
		delete(s.locks, key)
	}
	return l
}

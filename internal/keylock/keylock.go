// Package keylock has locks and pools of slots that many callers share. Waiters take turns, a waiter whose context ends
// is forgotten, and a key that nobody uses costs no memory.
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
	users int           // the holder and the waiters
}

// Lock waits for the earlier callers with the same key, or returns the error of ctx. A free key is locked even if ctx
// has ended.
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

// use changes the number of a key's users, and returns its lock.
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

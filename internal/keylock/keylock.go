// Package keylock provides per-key locks and shared semaphores. Waiters are served in turn, a waiter leaves the queue when its
// context ends, and unused keys take no memory.
package keylock

import (
	"context"
	"sync"

	"golang.org/x/sync/semaphore"
)

// Set has a lock for each key. Its zero value is ready for use.
type Set[Key comparable] struct {
	// Sharers is how many callers of Share may hold one lock at a time. The default is 1.
	Sharers int64

	mu    sync.Mutex
	locks map[Key]*lock
}

type lock struct {
	held  *semaphore.Weighted // it serves its waiters in order
	users int                 // number of callers that hold or wait for the lock
}

// Lock acquires the lock for a key, in order of arrival, or returns ctx's error if ctx ends while waiting. An uncontended lock
// is acquired even if ctx has already ended.
func (s *Set[Key]) Lock(ctx context.Context, key Key) (unlock func(), err error) {
	return s.acquire(ctx, key, max(s.Sharers, 1))
}

// Share is like Lock, but admits other callers of Share.
func (s *Set[Key]) Share(ctx context.Context, key Key) (unlock func(), err error) {
	return s.acquire(ctx, key, 1)
}

func (s *Set[Key]) acquire(ctx context.Context, key Key, shares int64) (unlock func(), err error) {
	l := s.use(key, 1)
	if !l.held.TryAcquire(shares) {
		if err := l.held.Acquire(ctx, shares); err != nil {
			s.use(key, -1)
			return nil, err
		}
	}
	return func() {
		l.held.Release(shares)
		s.use(key, -1)
	}, nil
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
		l = &lock{held: semaphore.NewWeighted(max(s.Sharers, 1))}
		s.locks[key] = l
	}
	l.users += change
	if l.users == 0 {
		delete(s.locks, key)
	}
	return l
}

// Package keylock has a lock for each key. Waiting for one can be cancelled, and a free key costs no memory.
package keylock

import (
	"context"
	"sync"
)

// Set holds the locks. Its zero value is ready for use.
type Set[Key comparable] struct {
	mu sync.Mutex
	// held has a channel for each key that is locked. It is closed on unlocking.
	held map[Key]chan struct{}
}

// Lock waits until the key is free, or returns the error of ctx.
func (s *Set[Key]) Lock(ctx context.Context, key Key) (unlock func(), err error) {
	for {
		other := s.take(key)
		if other == nil {
			return func() { s.free(key) }, nil
		}
		select {
		case <-other:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// take locks a key and returns nil, or returns the channel of its holder.
func (s *Set[Key]) take(key Key) <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	if other := s.held[key]; other != nil {
		return other
	}
	if s.held == nil {
		s.held = map[Key]chan struct{}{}
	}
	s.held[key] = make(chan struct{})
	return nil
}

func (s *Set[Key]) free(key Key) {
	s.mu.Lock()
	defer s.mu.Unlock()
	close(s.held[key])
	delete(s.held, key)
}

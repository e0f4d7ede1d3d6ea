package db

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/internal/wake"
)

const (
	// lazyDelay is how long a WriteLater may wait to be batched with others. Task events come in bursts, and only
	// a crash loses them.
	lazyDelay = 100 * time.Millisecond
	// maxQueued is the most writes in the queue: about as many as ten thousand tasks cause when they all change at
	// once.
	maxQueued = 20_000
	// retryDelay is the delay before lazy writes are retried on a full disk.
	retryDelay = time.Second
)

// errClosed is returned for writes after Run has stopped.
var errClosed = errors.New("client state file is closed")

// write holds the changes of one call. done is nil if the caller does not wait for the commit.
type write struct {
	ops  []Op
	done chan error
}

// queue gathers writes for the one goroutine that commits them.
type queue struct {
	mu      *sync.Mutex
	pending []*write
	closed  bool
	urgent  chan struct{} // someone waits for the next commit
	lazy    chan struct{} // a lazy write is queued
	notFull chan struct{} // the queue may no longer be full
}

func newQueue() queue {
	return queue{
		mu: new(sync.Mutex), urgent: make(chan struct{}, 1), lazy: make(chan struct{}, 1), notFull: make(chan struct{}, 1),
	}
}

func (q *queue) add(ctx context.Context, ops []Op, wait bool) (<-chan error, error) {
	w := &write{ops: ops}
	if wait {
		w.done = make(chan error, 1)
	}
	for {
		q.mu.Lock()
		closed, full := q.closed, len(q.pending) >= maxQueued
		if !closed && !full {
			q.pending = append(q.pending, w)
			if len(q.pending) < maxQueued {
				wake.Signal(q.notFull) // wake the next blocked writer
			}
		}
		q.mu.Unlock()
		switch {
		case closed:
			wake.Signal(q.notFull) // wake the next blocked writer
			return nil, errClosed
		case !full && wait:
			wake.Signal(q.urgent)
			return w.done, nil
		case !full:
			wake.Signal(q.lazy)
			return nil, nil
		}
		select {
		case <-q.notFull:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func (q *queue) take() []*write {
	q.mu.Lock()
	defer q.mu.Unlock()
	writes := q.pending
	q.pending = nil
	wake.Signal(q.notFull)
	return writes
}

// run commits queued writes until ctx ends, and then flushes the queue.
func (q *queue) run(ctx context.Context, commit func([]*write) error) error {
	delay := lazyDelay
	var err error
	for ctx.Err() == nil && (err == nil || durable.OutOfSpace(err)) {
		select {
		case <-q.urgent:
		case <-q.lazy:
			q.await(ctx, delay)
		case <-ctx.Done():
		}
		delay = lazyDelay
		if err = q.flush(commit); err != nil {
			delay = retryDelay
		}
	}
	q.mu.Lock()
	q.closed = true
	q.mu.Unlock()
	wake.Signal(q.notFull)
	if err != nil && !durable.OutOfSpace(err) {
		q.refuse()
		return fmt.Errorf("client state cannot be written, and may be incomplete on disk; repair the disk, then start this agent again: %w", err)
	}
	if err := q.flush(commit); err != nil {
		return fmt.Errorf("client state could not be written at shutdown: %w", err)
	}
	return nil
}

// refuse fails all queued writes with errClosed.
func (q *queue) refuse() {
	for _, w := range q.take() {
		if w.done != nil {
			w.done <- errClosed
		}
	}
}

// await waits for the delay to pass or for a synchronous write to arrive.
func (q *queue) await(ctx context.Context, delay time.Duration) {
	select {
	case <-time.After(delay):
	case <-q.urgent:
	case <-ctx.Done():
	}
}

// flush commits the queued writes. If the commit fails, lazy writes are requeued, so that a full disk does not
// lose them.
func (q *queue) flush(commit func([]*write) error) error {
	writes := q.take()
	if len(writes) == 0 {
		return nil
	}
	err := commit(writes)
	var keep []*write
	for _, w := range writes {
		if w.done != nil {
			w.done <- err
		} else if err != nil {
			keep = append(keep, w)
		}
	}
	if len(keep) > 0 {
		q.mu.Lock()
		q.pending = append(keep, q.pending...)
		q.mu.Unlock()
		wake.Signal(q.lazy)
	}
	return err
}

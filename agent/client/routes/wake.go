package routes

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model/routing"
)

const (
	// wakePause is the delay before the next wake request to the leader, and wakeTimeout limits one request.
	wakePause   = 100 * time.Millisecond
	wakeTimeout = 3 * time.Second
	// wakeExpiry is how long the request to wake a group is retried. The proxy asks again for groups that still have requests waiting.
	wakeExpiry = 15 * time.Second
)

// Waker asks the leader to start the idle groups that the proxy has requests for. It makes one call at a time, which covers all
// pending groups.
type Waker struct {
	call   func(context.Context, []routing.Group) error
	log    *slog.Logger
	signal chan struct{}

	mu     sync.Mutex
	wanted map[routing.Group]time.Time
}

// NewWaker returns a Waker that reaches the leader through call.
func NewWaker(call func(context.Context, []routing.Group) error, log *slog.Logger) *Waker {
	return &Waker{call: call, log: log, signal: make(chan struct{}, 1), wanted: map[routing.Group]time.Time{}}
}

// Want queues a request to start a group. It does not block.
func (w *Waker) Want(g routing.Group) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if _, has := w.wanted[g]; has || len(w.wanted) < msg.MaxWakeGroups {
		w.wanted[g] = time.Now()
	}
	wake.Signal(w.signal)
}

// Run sends the leader the requests to start idle groups, until ctx ends. It always returns nil.
func (w *Waker) Run(ctx context.Context) error {
	failing := false
	for {
		select {
		case <-w.signal:
		case <-ctx.Done():
			return nil
		}
		err := w.send(ctx)
		if err != nil && !failing && ctx.Err() == nil {
			w.log.Warn("idle groups cannot be started yet, and their requests wait", "error", err)
		}
		failing = err != nil
		if failing && wake.Sleep(ctx, wakePause) {
			wake.Signal(w.signal)
		}
	}
}

func (w *Waker) send(ctx context.Context) error {
	w.mu.Lock()
	maps.DeleteFunc(w.wanted, func(_ routing.Group, at time.Time) bool { return time.Since(at) > wakeExpiry })
	sent := maps.Clone(w.wanted)
	w.mu.Unlock()
	if len(sent) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, wakeTimeout)
	defer cancel()
	if err := w.call(ctx, slices.Collect(maps.Keys(sent))); err != nil {
		return err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	maps.DeleteFunc(w.wanted, func(g routing.Group, at time.Time) bool { return at.Equal(sent[g]) })
	return nil
}

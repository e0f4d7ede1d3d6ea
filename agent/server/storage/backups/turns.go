package backups

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/steppe-project/steppe/internal/keylock"
)

const (
	// slowAfter is when a set of volumes stops counting towards parallelVolumes, so that the next one can begin.
	slowAfter = 3 * time.Second
	// maxTransfers bounds the sets of one namespace that send data at a time, however slow they are.
	maxTransfers = 8
)

// turns decides when each set of volumes in a run may start. Namespaces take turns, and none can use up another's concurrency slots.
type turns struct {
	quick *semaphore.Weighted
	// queued is held by the one set of a namespace that waits for quick.
	queued    keylock.Set[string]
	transfers sync.Map // by namespace: *semaphore.Weighted
}

// begin waits until a set may begin.
func (t *turns) begin(ctx context.Context, namespace string) (end func(), err error) {
	unlock, err := t.queued.Lock(ctx, namespace)
	if err != nil {
		return nil, err
	}
	defer unlock()
	if err := t.quick.Acquire(ctx, 1); err != nil {
		return nil, err
	}
	slow := time.AfterFunc(slowAfter, func() { t.quick.Release(1) })
	return func() {
		if slow.Stop() {
			t.quick.Release(1)
		}
	}, nil
}

// transfer returns a function that waits until a set may send data. end comes after its last call.
func (t *turns) transfer(ctx context.Context, namespace string) (wait func() error, end func()) {
	value, _ := t.transfers.LoadOrStore(namespace, semaphore.NewWeighted(maxTransfers))
	places, taken := value.(*semaphore.Weighted), false
	wait = sync.OnceValue(func() error {
		err := places.Acquire(ctx, 1)
		taken = err == nil
		return err
	})
	return wait, func() {
		if taken {
			places.Release(1)
		}
	}
}

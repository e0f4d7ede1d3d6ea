package backups

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/steppe-project/steppe/internal/keylock"
)

const (
	// slowAfter is how long a running backup counts towards the parallelVolumes limit. After that the next one may begin, so
	// slow backups do not block the rest.
	slowAfter = 3 * time.Second
	// maxTransfers limits how many backups of one namespace send data at a time, including slow ones. Volumes that are saved
	// together count as one backup.
	maxTransfers = 8
)

// turns decides when each set of volumes in a run may start. Namespaces take turns, and none can use up another's concurrency slots.
type turns struct {
	quick *semaphore.Weighted
	// queued is a lock per namespace, so that only one backup of each namespace waits for the semaphore quick at a time.
	queued    keylock.Set[string]
	transfers sync.Map // by namespace: *semaphore.Weighted
}

// begin waits until the concurrency limit lets the backup of a group of volumes begin.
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

// transfer returns wait, which blocks until the namespace's concurrency limit lets a backup send data, and end, which frees the
// slot. Call end after the last call of wait.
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

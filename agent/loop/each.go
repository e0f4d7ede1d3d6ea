package loop

import (
	"context"
	"sync"

	"github.com/steppe-project/steppe/fsm/state"
)

// Each returns a Task that keeps one goroutine with run for each key. keys is asked after one of the tables has changed, and after a
// call of run has returned. run must return when ctx ends, and otherwise only once keys no longer names its key.
func Each[K comparable](keys func() []K, run func(ctx context.Context, key K), tables ...state.Table) Task {
	var running sync.WaitGroup
	var started sync.Map
	ended := make(chan struct{}, 1)
	start := func(ctx context.Context) error {
		for _, key := range keys() {
			if _, has := started.LoadOrStore(key, true); has {
				continue
			}
			running.Go(func() {
				run(ctx, key)
				started.Delete(key)
				select {
				case ended <- struct{}{}:
				default: // the task will look anyway
				}
			})
		}
		return nil
	}
	return Task{Run: start, Tables: tables, Wake: ended, Close: running.Wait}
}

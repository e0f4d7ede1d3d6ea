package mover

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
)

// The kinds of task. A volume has one task at a time.
type kind int

const (
	kindMove kind = iota
	kindBegin
	kindStandby
	kindPromote
	kindRetire
)

// task is work on some volumes that is under way.
type task struct {
	kind   kind
	cancel context.CancelFunc
	done   chan struct{}
}

// pause is when a kind of task may next run for a volume, and how often in a row it has failed.
type pause struct {
	until    time.Time
	failures int
}

type pauseKey struct {
	kind     kind
	volumeID string
}

// tasks ensures that only one background task works on a volume at a time. Its times come from the machine's monotonic clock.
type tasks struct {
	// ended receives a value when a task has ended.
	ended chan struct{}

	mu      *sync.Mutex
	running map[string]*task // by volume
	pauses  map[pauseKey]pause
}

func newTasks() tasks {
	return tasks{ended: make(chan struct{}, 1), mu: new(sync.Mutex), running: map[string]*task{}, pauses: map[pauseKey]pause{}}
}

// claim reserves volumes for a new task, until release is called. If one of the volumes is busy, claim returns the task that has it instead.
func (t tasks) claim(ctx context.Context, k kind, volumes []*model.HostVolume) (_ context.Context, release func(), busy *task) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, v := range volumes {
		if other := t.running[v.ID]; other != nil {
			return nil, nil, other
		}
	}
	ctx, cancel := context.WithCancel(ctx)
	own := &task{kind: k, cancel: cancel, done: make(chan struct{})}
	for _, v := range volumes {
		t.running[v.ID] = own
	}
	return ctx, func() {
		cancel()
		t.mu.Lock()
		for _, v := range volumes {
			delete(t.running, v.ID)
		}
		t.mu.Unlock()
		close(own.done)
		wake.Signal(t.ended)
	}, nil
}

// seize is like claim, but cancels the tasks that are in the way and waits for them.
func (t tasks) seize(ctx context.Context, k kind, volumes []*model.HostVolume) (_ context.Context, release func(), err error) {
	for {
		own, release, busy := t.claim(ctx, k, volumes)
		if busy == nil {
			return own, release, nil
		}
		busy.cancel()
		select {
		case <-busy.done:
		case <-ctx.Done():
			return nil, nil, ctx.Err()
		}
	}
}

// busy returns the task that has a volume, or nil.
func (t tasks) busy(volumeID string) *task {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.running[volumeID]
}

// paused returns when a kind of task may run again for a volume; zero if it has not run in this term.
func (t tasks) paused(k kind, volumeID string) time.Time {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.pauses[pauseKey{k, volumeID}].until
}

// rest keeps a kind of task from running for some volumes until the given time.
func (t tasks) rest(k kind, volumes []*model.HostVolume, until time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, v := range volumes {
		t.pauses[pauseKey{k, v.ID}] = pause{until: until}
	}
}

// hasten shortens a pause so that it ends within the given time. It does not shorten the backoff after a failure.
func (t tasks) hasten(k kind, volumeID string, within time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	key, until := pauseKey{k, volumeID}, time.Now().Add(within)
	if p := t.pauses[key]; p.failures == 0 && p.until.After(until) {
		t.pauses[key] = pause{until: until}
	}
}

// backOff delays a kind of task for some volumes after a failure. The delay starts at first, and doubles with each failure up to maxBackoff.
func (t tasks) backOff(k kind, volumes []*model.HostVolume, first time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, v := range volumes {
		failures := t.pauses[pauseKey{k, v.ID}].failures
		wait := retry.Jitter(retry.Delay(failures+1, first, maxBackoff))
		t.pauses[pauseKey{k, v.ID}] = pause{until: time.Now().Add(wait), failures: failures + 1}
	}
}

// forget drops the pauses of the volumes for which gone returns true.
func (t tasks) forget(gone func(volumeID string) bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for key := range t.pauses {
		if gone(key.volumeID) {
			delete(t.pauses, key)
		}
	}
}

// yields reports whether a move may interrupt the task.
func (t *task) yields() bool { return slices.Contains([]kind{kindStandby, kindRetire}, t.kind) }

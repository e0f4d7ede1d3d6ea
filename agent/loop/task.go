package loop

import (
	"cmp"
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/internal/seq"
)

const (
	// firstRetry is the pause after a task's first failure. It doubles with each further one.
	firstRetry = 250 * time.Millisecond
	// defaultMaxBackoff is the longest pause between attempts, unless a task sets its own.
	defaultMaxBackoff = time.Minute
	// quietTime is how long a task may fail before that is logged. Brief failures are normal around an election.
	quietTime = 2 * time.Second
)

// Task is recurring work that does I/O, and therefore cannot be a Component.
type Task struct {
	// Run does what the current state requires. It must be safe to repeat, and must return when
	// ctx ends. Calls never overlap.
	Run func(ctx context.Context) error

	// Run is called at the start, and again when one of Tables changes, when Interval has passed
	// since it last succeeded, or when Wake receives. All three are optional.
	Tables   []state.Table
	Interval time.Duration
	Wake     <-chan struct{}
	// Due, if set, is asked after each call of Run for a time at which to call it again; zero means none.
	Due func() time.Time
	// Close, if set, is called after the last call of Run. It waits for the goroutines that Run has started.
	Close func()

	// MaxBackoff is the longest pause before Run is called again after an error; zero means a minute.
	// Tables and Wake end such a pause early.
	MaxBackoff time.Duration
	// Failure is the log message for an error that persists, such as "cannot renew the certificate".
	// It is logged again only when the error changes, or comes back after a success.
	Failure string
	// Level is the level of that message; zero means a warning.
	Level slog.Level
}

// Continuous returns a Task for a function that has its own loop. run must return when ctx ends. It may also return when it has
// nothing to do, and is then called again after one of the tables has changed.
func Continuous(run func(ctx context.Context), tables ...state.Table) Task {
	return Task{Tables: tables, Run: func(ctx context.Context) error {
		run(ctx)
		return nil
	}}
}

// RunTasks runs each task in its own goroutine until ctx ends, and waits for them.
// For the leader's tasks, pass a context that ends with the term.
func RunTasks(ctx context.Context, store *state.Store, logger *slog.Logger, tasks ...Task) {
	var wg sync.WaitGroup
	for _, t := range tasks {
		wg.Go(func() { t.loop(ctx, store, logger) })
	}
	wg.Wait()
}

func (t Task) loop(ctx context.Context, store *state.Store, logger *slog.Logger) {
	topics := seq.Map(t.Tables, state.TopicTable)
	changes := store.Watch(topics...) // before the first run, so that no change is missed
	defer changes.Close()
	if t.Close != nil {
		defer t.Close()
	}
	var failed failures
	for ctx.Err() == nil {
		pause := t.Interval
		if err := t.Run(ctx); err == nil || ctx.Err() != nil {
			failed = failures{}
		} else {
			if failed.add(err, cmp.Or(t.MaxBackoff, defaultMaxBackoff)) {
				logger.Log(ctx, cmp.Or(t.Level, slog.LevelWarn), t.Failure, "error", err)
			}
			pause = failed.backoff
		}
		var paused, due <-chan time.Time
		if pause > 0 {
			paused = time.After(pause)
		}
		if t.Due != nil && !t.Due().IsZero() {
			due = time.After(time.Until(t.Due()))
		}
		select {
		case <-paused:
		case <-due:
		case <-changes.C():
		case <-t.Wake:
		case <-ctx.Done():
		}
	}
}

// failures describes a task's errors since its last success.
type failures struct {
	since   time.Time
	backoff time.Duration
	logged  string // the text of the last error that was logged
}

// add records an error, and reports whether it should be logged.
func (f *failures) add(err error, maxBackoff time.Duration) bool {
	if f.since.IsZero() {
		f.since = time.Now()
	}
	f.backoff = retry.Double(f.backoff, firstRetry, maxBackoff)
	if time.Since(f.since) < quietTime || err.Error() == f.logged {
		return false
	}
	f.logged = err.Error()
	return true
}

package loop

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/model"
)

const (
	// backoffMin and backoffMax pace steps after a proposal that failed or was refused: short enough to recover
	// quickly from a brief failure, and long enough to avoid a busy loop.
	backoffMin = 20 * time.Millisecond
	backoffMax = 2 * time.Second
	// minNap is the shortest sleep before a wake time, so that a component that asks to be woken in the past does not
	// cause a busy loop.
	minNap = time.Millisecond
	// maxDrain limits how many batches of changes are observed before Step is called, so that a constant stream of changes
	// cannot postpone Step forever.
	maxDrain = 64
)

// Config is what a Runner needs.
type Config struct {
	Source   Source
	Proposer Proposer
	Clock    Clock
	Logger   *slog.Logger
	// OnStep, when set, is told of every step, for metrics. It may be called by
	// several goroutines at once and must not block.
	OnStep func(Step)
}

// Step is what one step of a component did.
type Step struct {
	Component string
	// Changes counts the changes observed since the previous step, Commands the commands proposed, and Refused those
	// that the state machine refused.
	Changes, Commands, Refused int
	// Thinking is the time spent in Observe and Step, and Proposing the time spent committing the commands.
	Thinking, Proposing time.Duration
	// Err is why the proposal failed, if it did; the component steps again.
	Err error
}

// SystemClock is the machine's clock.
type SystemClock struct{}

// Now implements Clock.
func (SystemClock) Now() time.Time { return time.Now() }

// Runner runs components; see the package comment.
type Runner struct{ cfg Config }

// New makes a Runner.
func New(cfg Config) *Runner { return &Runner{cfg: cfg} }

// Run runs the control loops until ctx ends, in which case it returns nil, or until the source is closed. Call it when this
// server becomes the leader, with a ctx that ends when it stops leading.
func (r *Runner) Run(ctx context.Context, components ...Component) error {
	g, gctx := errgroup.WithContext(ctx)
	for _, c := range components {
		g.Go(func() error { return r.runOne(gctx, c) })
	}
	err := g.Wait()
	if ctx.Err() != nil && errors.Is(err, ctx.Err()) {
		return nil
	}
	return err
}

// runOne runs one component, and resets it from a new snapshot whenever it falls behind the change feed.
func (r *Runner) runOne(ctx context.Context, c Component) error {
	for {
		snap, sub := r.cfg.Source.Subscribe(c.Reads()...)
		c.Reset(snap)
		l := &looper{Config: r.cfg, c: c, sub: sub, held: snap.SchedulerConfig().RestoreHold}
		var err error
		if _, runs := c.(OnHold); l.held && !runs {
			sub.Close()
			err = r.awaitRelease(ctx)
		} else {
			err = l.loop(ctx)
			sub.Close()
		}
		if err == nil { // scheduling was paused or resumed, so reset the component and go on
			continue
		}
		if !errors.Is(err, state.ErrLagged) {
			return fmt.Errorf("%s: %w", c.Name(), err)
		}
		level := slog.LevelWarn
		if errors.Is(err, state.ErrRestored) {
			level = slog.LevelDebug
		}
		r.cfg.Logger.Log(ctx, level, "component lagged behind the state and starts again from a snapshot", "component", c.Name(), "reason", err)
	}
}

// awaitRelease returns when the pause in scheduling that follows a snapshot restore has ended.
func (r *Runner) awaitRelease(ctx context.Context) error {
	snap, sub := r.cfg.Source.Subscribe(state.TableConfig)
	defer sub.Close()
	for ; snap.SchedulerConfig().RestoreHold; snap = r.cfg.Source.Snapshot() {
		if _, err := sub.Next(ctx); err != nil {
			return err
		}
	}
	return nil
}

// looper drives one Component from one call of its Reset to the next.
type looper struct {
	Config
	c       Component
	sub     *state.Subscription
	held    bool          // at the last Reset, scheduling was paused after a snapshot restore
	backoff time.Duration // zero unless the last proposal failed or was refused
}

// loop steps the component until ctx ends or the change feed fails. It returns nil when the pause after a snapshot
// restore begins or ends.
func (l *looper) loop(ctx context.Context) error {
	due := true // always step once after a reset
	var wake time.Time
	for {
		began := time.Now()
		n, err := l.observe()
		if err != nil {
			return err
		}
		if n > 0 || due {
			// Taken after observing, so that it includes everything observed.
			snap := l.Source.Snapshot()
			if snap.SchedulerConfig().RestoreHold != l.held {
				return nil
			}
			wake = l.step(ctx, snap, Step{Component: l.c.Name(), Changes: n}, began)
		}
		if due, err = l.wait(ctx, wake); err != nil {
			return err
		}
	}
}

// observe passes all pending changes to the component, and returns their number.
func (l *looper) observe() (int, error) {
	n := 0
	for range maxDrain {
		changes, err := l.sub.Poll()
		if err != nil || len(changes) == 0 {
			return n, err
		}
		l.c.Observe(changes)
		n += len(changes)
	}
	return n, nil
}

// step decides and proposes once. It returns when to step again at the latest.
func (l *looper) step(ctx context.Context, snap *state.Snapshot, info Step, began time.Time) (wake time.Time) {
	cmds, wake := l.c.Step(l.Clock.Now(), snap)
	info.Thinking, info.Commands = time.Since(began), len(cmds)
	if len(cmds) > 0 {
		proposed := time.Now()
		info.Refused, info.Err = l.propose(ctx, cmds)
		info.Proposing = time.Since(proposed)
	}
	if info.Refused == 0 && info.Err == nil {
		l.backoff = 0
	} else {
		l.backoff = retry.Double(l.backoff, backoffMin, backoffMax)
		if again := l.Clock.Now().Add(l.backoff); wake.IsZero() || again.Before(wake) {
			wake = again
		}
	}
	if l.OnStep != nil {
		l.OnStep(info)
	}
	return wake
}

// propose submits the commands, and tells the component which ones were refused.
func (l *looper) propose(ctx context.Context, cmds []fsm.Command) (refused int, err error) {
	outcomes, err := l.Proposer.Propose(ctx, cmds...)
	if err != nil {
		if ctx.Err() == nil && model.CodeOf(err) != model.CodeNotLeader {
			l.Logger.Warn("a control loop's proposal failed; retrying", "component", l.c.Name(), "commands", len(cmds), "error", err)
		}
		return 0, err
	}
	var first error
	for i := range outcomes {
		if outcomes[i].Err != nil {
			refused++
			if first == nil {
				first = outcomes[i].Err
			}
		}
	}
	if refused > 0 {
		l.Logger.Debug("commands refused", "component", l.c.Name(), "refused", refused, "of", len(cmds), "first", first)
		if c, ok := l.c.(Refused); ok {
			c.Refused(l.Clock.Now(), cmds, outcomes)
		}
	}
	return refused, nil
}

// wait blocks until there may be new changes, or until the time wake. A zero wake means no timeout.
func (l *looper) wait(ctx context.Context, wake time.Time) (due bool, err error) {
	var rings <-chan time.Time
	if !wake.IsZero() {
		alarm := time.NewTimer(max(wake.Sub(l.Clock.Now()), minNap))
		defer alarm.Stop()
		rings = alarm.C
	}
	var woken <-chan struct{}
	if c, ok := l.c.(Woken); ok {
		woken = c.Woken()
	}
	select {
	case <-woken:
		return true, nil
	case <-l.sub.Ready():
		return false, nil
	case <-rings:
		return true, nil
	case <-ctx.Done():
		return false, ctx.Err()
	}
}

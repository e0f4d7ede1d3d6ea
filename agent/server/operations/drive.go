package operations

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/failpoint"
	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/operation"
)

const (
	// A step that waits is called again after a tenth of the time that it has taken, within these bounds.
	leastPause   = 50 * time.Millisecond
	longestPause = 2 * time.Second
	// progressEvery bounds the writes of a step's progress to the log.
	progressEvery = 2 * time.Second
	// undoLimit is how long cleaning up may wait, as for a node that is away.
	undoLimit = time.Hour
)

// LeaderTask returns the task that runs the active operations during one term, each in its own goroutine.
func (d *Driver) LeaderTask() loop.Task {
	var running sync.WaitGroup
	var driven sync.Map // the IDs of the operations that have a goroutine
	ended := make(chan struct{}, 1)
	run := func(ctx context.Context) error {
		for op := range d.cfg.Store.Snapshot().ActiveOperations() {
			if _, has := driven.LoadOrStore(op.ID, true); has {
				continue
			}
			running.Go(func() {
				defer wake.Signal(ended)
				defer driven.Delete(op.ID)
				d.drive(rpc.AsLeader(ctx, op.Author), op.ID)
			})
		}
		return nil
	}
	return loop.Task{Run: run, Tables: []state.Table{state.TableOperations}, Wake: ended, Close: running.Wait}
}

// drive returns when the operation or the term has ended.
func (d *Driver) drive(ctx context.Context, id string) {
	for ctx.Err() == nil {
		_, err := d.cfg.Host.ReadIndex(ctx) // a new leader may not have applied its predecessor's last step yet
		op := d.cfg.Store.Snapshot().Operation(id)
		if op == nil || !op.Status.Active() {
			return
		}
		if err == nil {
			err = d.advance(ctx, op)
		}
		if err != nil && ctx.Err() == nil {
			d.cfg.Logger.Debug("cannot record the progress of an operation; retrying", "operation", op.Name(), "error", err)
			wake.Sleep(ctx, longestPause)
		}
	}
}

// advance runs an operation's present step, or its Undo, and records the outcome.
func (d *Driver) advance(ctx context.Context, op *operation.Operation) error {
	kind := cmp.Or(d.kinds[op.Kind], &Kind{})
	if op.Status == operation.Undoing {
		return d.undo(ctx, kind, op)
	}
	at := slices.IndexFunc(kind.Steps, func(s Step) bool { return s.Name == op.Step })
	var next string
	var failure error
	switch cluster := d.cfg.Store.Snapshot().ClusterMetadata(); {
	case at < 0:
		failure = errors.New("the leader's version does not know this step")
	case cluster != nil && cluster.ClusterID != op.ClusterID && !kind.Portable:
		failure = errors.New("the cluster was restored from a backup that was made in the middle of it")
	default:
		next, failure = d.repeat(ctx, op, kind.Steps[at])
		failpoint.HoldStep(ctx, op.Step)
	}
	if next != "" {
		at = slices.IndexFunc(kind.Steps, func(s Step) bool { return s.Name == next }) - 1
	}
	var missed error
	if failure == nil && at+1 == len(kind.Steps) && kind.Goal != nil {
		_, missed = d.repeat(ctx, op, goalStep(kind))
	}
	return d.conclude(ctx, op, func(o *operation.Operation) {
		switch {
		case missed != nil:
			o.Status, o.Failure = operation.Failed, alert.Line(missed.Error(), maxLineBytes)
		case failure != nil:
			o.Status, o.Failure = operation.Undoing, alert.Line(failure.Error(), maxLineBytes)
			_, o.Cancelled = errors.AsType[Cancellation](failure)
		case at+1 == len(kind.Steps):
			o.Status = operation.Done
		default:
			o.Step, o.Final = kind.Steps[at+1].Name, o.Final || kind.Steps[at+1].Final
		}
	})
}

func (d *Driver) undo(ctx context.Context, kind *Kind, op *operation.Operation) error {
	var failure error
	if kind.Undo != nil {
		_, failure = d.repeat(ctx, op, Step{Run: kind.Undo, Limit: undoLimit})
	}
	return d.conclude(ctx, op, func(o *operation.Operation) {
		o.Status = operation.Failed
		if failure != nil {
			o.Failure += ". Cleaning up failed: " + alert.Line(failure.Error(), maxLineBytes)
		} else if o.Cancelled {
			o.Status = operation.Cancelled
		}
	})
}

var errOvertaken = errors.New("the operation was cancelled or abandoned")

// conclude records the end of a step, unless the term has ended or the operation was cancelled meanwhile.
func (d *Driver) conclude(ctx context.Context, op *operation.Operation, edit func(*operation.Operation)) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	err := d.update(ctx, op.ID, func(o *operation.Operation) error {
		if o.Status != op.Status {
			return errOvertaken
		}
		o.Progress = ""
		edit(o)
		return nil
	})
	if errors.Is(err, errOvertaken) || errors.Is(err, errEnded) {
		return nil
	}
	return err
}

// repeat calls a step until it no longer waits. It returns the name that the step has given to Continue.
func (d *Driver) repeat(ctx context.Context, op *operation.Operation, step Step) (next string, err error) {
	ctx, cancel := context.WithCancel(ctx)
	progress := new(atomic.Value)
	progress.Store(op.Progress)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel()
	watching.Go(func() {
		defer cancel()
		d.watch(ctx, op, progress)
	})
	began := time.Now()
	for ctx.Err() == nil {
		run := &Run{Operation: *cmp.Or(d.cfg.Store.Snapshot().Operation(op.ID), op), Began: began, driver: d, progress: progress}
		called := time.Now()
		err := step.Run(ctx, run)
		if !retry.Transient(err) {
			return run.next, err
		}
		// The limit begins anew with each leader, so that a cluster that was off for a day does not fail what it finds.
		if step.Limit > 0 && time.Since(began) > step.Limit {
			return "", fmt.Errorf("it gave up after %v: %w", step.Limit, err)
		}
		if op.Status == operation.Undoing {
			err = fmt.Errorf("%w. To end without cleaning up: steppe operation cancel -force", err)
		}
		run.Progress(err.Error())
		wake.Sleep(ctx, run.pause(time.Since(called)))
	}
	return "", ctx.Err()
}

// watch stores a step's progress until ctx ends or the operation's status changes.
func (d *Driver) watch(ctx context.Context, op *operation.Operation, progress *atomic.Value) {
	changes := d.cfg.Store.Watch(state.TopicTable(state.TableOperations))
	defer changes.Close()
	tick := time.NewTicker(progressEvery)
	defer tick.Stop()
	for {
		now := d.cfg.Store.Snapshot().Operation(op.ID)
		if now == nil || now.Status != op.Status {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-changes.C():
		case <-tick.C:
			if text := progress.Load().(string); text != now.Progress {
				_ = d.update(ctx, op.ID, func(o *operation.Operation) error { // the next tick tries again
					o.Progress = text
					return nil
				})
			}
		}
	}
}

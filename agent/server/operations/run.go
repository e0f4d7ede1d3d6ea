package operations

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/operation"
)

// Limits of an operation's texts.
const (
	maxLog       = 200
	maxLeftovers = 20
	maxLineBytes = 2000
)

// Run is a step's view of its operation.
type Run struct {
	// Operation is the record as it was when this call of the step began.
	operation.Operation
	// Began is when this leader first called the step.
	Began time.Time

	driver   *Driver
	progress *atomic.Value
	next     string
	// watches and wakeAt are set by Watch.
	watches bool
	wakeAt  time.Time
}

// Wait returns the error with which a step asks to be called again soon. The text says what it waits for.
func Wait(format string, args ...any) error {
	return model.Errorf(model.CodeUnavailable, format, args...)
}

// Cancellation is the error with which a step says that somebody has cancelled the work that it watches.
type Cancellation string

// Error returns the reason.
func (c Cancellation) Error() string { return string(c) }

// DataOf decodes what Start or the last Save has stored.
func DataOf(op *operation.Operation, v any) error { return json.Unmarshal(op.Data, v) }

// Snapshot returns the present state.
func (r *Run) Snapshot() *state.Snapshot { return r.driver.cfg.Store.Snapshot() }

// Data is DataOf for this operation.
func (r *Run) Data(v any) error { return DataOf(&r.Operation, v) }

// Decoded returns a step, or an Undo, that passes the operation's data to do.
func Decoded[T any](do func(context.Context, *Run, *T) error) func(context.Context, *Run) error {
	return func(ctx context.Context, run *Run) error {
		var data T
		if err := run.Data(&data); err != nil {
			return err
		}
		return do(ctx, run, &data)
	}
}

// LeftoversOf returns a Kind's Leftovers that passes the operation's data to list.
func LeftoversOf[T any](list func(*state.Snapshot, *operation.Operation, *T) []string) func(*state.Snapshot, *operation.Operation) []string {
	return func(snap *state.Snapshot, op *operation.Operation) []string {
		var data T
		if DataOf(op, &data) != nil { // no step has run with it
			return nil
		}
		return list(snap, op, &data)
	}
}

// Save stores data for this step's next call, and for the later steps. It must hold no secret.
func (r *Run) Save(ctx context.Context, v any) error {
	data, err := json.Marshal(v)
	if err != nil {
		return err
	}
	err = r.driver.update(ctx, r.ID, func(o *operation.Operation) error {
		o.Data = data
		return nil
	})
	if err == nil {
		r.Operation.Data = data
	}
	return err
}

// Say adds a sentence to the operation's log, unless it is there already.
func (r *Run) Say(ctx context.Context, format string, args ...any) error {
	text := alert.Line(fmt.Sprintf(format, args...), maxLineBytes)
	r.Progress("")
	if now := r.Snapshot().Operation(r.ID); now != nil && (slices.Contains(now.Log, text) || len(now.Log) >= maxLog) {
		return nil
	}
	return r.driver.update(ctx, r.ID, func(o *operation.Operation) error {
		o.Log, o.Progress = append(slices.Clip(o.Log), text), ""
		return nil
	})
}

// SayAll is Say for each of some sentences.
func (r *Run) SayAll(ctx context.Context, sentences ...string) error {
	for _, text := range sentences {
		if err := r.Say(ctx, "%s", text); err != nil {
			return err
		}
	}
	return nil
}

// Progress says how far the step is. It may be called often and from any goroutine, since only a sample of the texts is stored.
func (r *Run) Progress(text string) { r.progress.Store(alert.Line(text, maxLineBytes)) }

// MakeFinal refuses cancellations from now on. It fails if the operation has been cancelled.
func (r *Run) MakeFinal(ctx context.Context) error {
	if r.Final {
		return nil
	}
	return r.driver.update(ctx, r.ID, func(o *operation.Operation) error {
		if o.Cancelled {
			return errOvertaken
		}
		o.Final = true
		return nil
	})
}

// Continue names the step that follows if this one succeeds, in place of the next in the list.
func (r *Run) Continue(step string) { r.next = step }

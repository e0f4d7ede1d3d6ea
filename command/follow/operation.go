package follow

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/command/base"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/operation"
)

const (
	// cancelPatience is how long an interrupted command waits for its operation to clean up.
	cancelPatience = 10 * time.Second
	// progressPause is the least time between two lines of progress.
	progressPause = 10 * time.Second
)

// Operation prints the log of an operation that the command has started, unless detach is set, and keeps *op up to date. It
// fails unless the operation succeeds. Ctrl-C cancels the operation, so the command should be marked StopsSlowly.
// warned has the warnings that the command has printed with its plan, which are not repeated.
func Operation(ctx context.Context, o *base.IO, op *operation.Operation, detach bool, warned ...string) error {
	if detach {
		o.Result("Operations", op)
		o.Say("%s has begun. To follow it: %s", base.Clean(op.Name()), statusCommand(op))
		return nil
	}
	return OperationUntil(ctx, o, op, nil, warned...)
}

// OperationUntil is like Operation, but also returns once enough, which may be nil, reports true.
func OperationUntil(ctx context.Context, o *base.IO, op *operation.Operation, enough func(*operation.Operation) bool, warned ...string) error {
	o.Result("Operations", op)
	w := &operationWatch{o: o, op: op, enough: enough, warned: warned}
	err := w.await(ctx)
	if ctx.Err() == nil {
		return err
	}
	later, stop := context.WithTimeout(context.WithoutCancel(ctx), cancelPatience)
	defer stop()
	if _, err := o.Client.Operations().Cancel(later, op, false); err != nil {
		o.Say("Interrupted, but not cancelled: %s", base.Clean(err.Error()))
		o.Say("To follow it: %s", statusCommand(op))
		return ctx.Err()
	}
	err = w.await(later)
	if op.Status.Active() {
		o.Say("It is cancelled, and still cleans up. To follow it: %s", statusCommand(op))
	} else if err != nil {
		o.Say("%s", err)
	}
	return ctx.Err()
}

// WatchOperation is like Operation, but Ctrl-C ends only the watching.
func WatchOperation(ctx context.Context, o *base.IO, op *operation.Operation) error {
	return (&operationWatch{o: o, op: op}).await(ctx)
}

// Aftermath watches the operation that follows a restore or a promotion. There is none, and op is nil, while servers are not
// upgraded or the cluster is on hold. A token that may not read it does without.
func Aftermath(ctx context.Context, o *base.IO, op *operation.Operation, warned ...string) error {
	if op == nil {
		return nil
	}
	o.Result("Operations", op)
	if err := (&operationWatch{o: o, op: op, warned: warned}).await(ctx); model.CodeOf(err) != model.CodeDenied {
		return err
	}
	return nil
}

func statusCommand(op *operation.Operation) string {
	return "steppe operation status -follow " + base.InNamespace(op.Namespace, base.ShortID(op.ID, false))
}

// operationWatch remembers what it has printed.
type operationWatch struct {
	o          *base.IO
	op         *operation.Operation
	enough     func(*operation.Operation) bool
	warned     []string
	lines      int
	progress   string
	progressAt time.Time
}

func (w *operationWatch) await(ctx context.Context) error {
	changes := base.Watch(w.o, api.Query{Namespace: w.op.Namespace, Wait: followWait},
		func(ctx context.Context, q *api.Query) (*operation.Operation, api.Meta, error) {
			return w.o.Client.Operations().Get(ctx, w.op.ID, q)
		})
	for w.print(); w.op.Status.Active(); w.print() {
		if w.enough != nil && w.enough(w.op) {
			return nil
		}
		now, err := changes.Next(ctx)
		if err != nil {
			if ctx.Err() == nil {
				w.o.Say("The operation goes on without this command. To follow it: %s", statusCommand(w.op))
			}
			return err
		}
		*w.op = *now
	}
	switch w.op.Status {
	case operation.Done:
		return nil
	case operation.Cancelled:
		return errors.New(base.Clean(w.op.Name() + " was cancelled: " + w.op.Failure))
	}
	return errors.New(base.Clean(w.op.Name() + " failed: " + w.op.Failure))
}

func (w *operationWatch) print() {
	for ; w.lines < len(w.op.Log); w.lines++ {
		if line := w.op.Log[w.lines]; !slices.Contains(w.warned, strings.TrimPrefix(line, "Warning: ")) {
			w.o.Say("%s", base.Clean(line))
		}
	}
	if text := w.op.Progress; text != "" && text != w.progress && time.Since(w.progressAt) >= progressPause {
		w.progress, w.progressAt = text, time.Now()
		w.o.Say("  %s", base.Clean(text))
	}
}

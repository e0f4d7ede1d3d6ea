package dumps

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/server/operations"
	"github.com/steppe-project/steppe/model/verdict/exits"
)

// maxCrashes is how often a server may fail with its new data. A single failure may have another cause.
const maxCrashes = 2

// crashedTag begins the tag of a dump's data with which the server has crashed, so that -undo passes over it.
const crashedTag = "crashed-"

func hasCrashed(earlier string) bool { return strings.Contains(path.Base(earlier), crashedTag) }

// crashes returns the times at which the server has ended with an error, in order.
func (r *restore) crashes() (times []int64) {
	for a := range r.op.Snapshot().AllocsByJob(r.job.Namespace, r.job.ID) {
		for e := range exits.Of(a.TaskStates[r.task.Name]) {
			if e.IsFailure() && e.ExitCode > 0 {
				times = append(times, e.Time)
			}
		}
	}
	slices.Sort(times)
	return times
}

// giveUpIfCrashing fails a restore whose data the server refuses, although the check has passed it.
func (r *restore) giveUpIfCrashing(ctx context.Context) error {
	crashes := r.crashes()
	if r.Since == nil {
		r.Since = new(slices.Max(append(crashes, 0)))
		return r.save(ctx)
	}
	if len(crashes) < maxCrashes || crashes[len(crashes)-maxCrashes] <= *r.Since {
		return nil
	}
	all, err := r.engine.earlier(ctx, r)
	if err != nil || len(all) == 0 {
		return err
	}
	r.Earlier, r.GoesBack = all[len(all)-1], true
	if err := r.save(ctx); err != nil {
		return err
	}
	return fmt.Errorf("the server does not start with that data, so that is set aside, and the earlier data takes its place again. "+
		"For the reason: steppe logs %s", r.here())
}

// undo is the Undo of the operations that swap data.
func (h *Handlers) undo(ctx context.Context, op *operations.Run) error {
	job := op.Snapshot().Job(op.Namespace, op.Subject)
	if job == nil {
		return nil
	}
	return h.step((*restore).undo)(ctx, op)
}

func (r *restore) undo(ctx context.Context) error {
	switch {
	case r.GoesBack:
		if err := r.goBack(ctx); err != nil {
			return err
		}
		if time.Since(r.op.Began) > prepareLimit { // it may not have run before the operation either
			return nil
		}
	case r.job.Stop || r.op.Step == "finish" || r.op.Kind == kindUndo: // nothing was made, or no command can run and the next restore cleans up
		return nil
	}
	return r.clean(ctx)
}

// goBack swaps the earlier data in again. The other is set aside, because the server may have taken writes between its crashes.
func (r *restore) goBack(ctx context.Context) error {
	if r.Earlier == "" {
		return nil
	}
	if err := r.engine.swap(ctx, r); err != nil {
		return err
	}
	r.Earlier = ""
	return r.save(ctx)
}

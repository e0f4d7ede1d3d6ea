package alloc

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/steppe-project/steppe/agent/client/db"
	"github.com/steppe-project/steppe/agent/client/driverset"
	"github.com/steppe-project/steppe/agent/client/task"
	"github.com/steppe-project/steppe/internal/errtext"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/standing"
	"github.com/steppe-project/steppe/plugins"
)

// follower waits for an instance to exit, across restarts of its driver's process.
type follower struct {
	r       *Runner
	index   int
	name    string // the task's name
	spec    *model.Task
	driver  string
	in      *instance
	began   time.Time // the instance's output is not older than this
	recover bool      // the driver must recover the task first
	tried   int       // how often the driver has answered "task not found"
}

// follow starts the goroutines that monitor an instance until it ends.
func (r *Runner) follow(t *taskRun, in *instance) {
	f := &follower{r: r, index: t.index, name: t.task.Name, spec: t.task, driver: t.task.Driver, in: in, began: t.status.LastRestart, recover: in.restored}
	in.known = make(chan struct{})
	for _, p := range t.preparers {
		p.Follow(in)
	}
	r.limit(t)
	r.wg.Go(func() { f.run(r.ctx) })
}

func (f *follower) run(ctx context.Context) {
	for {
		seen, over := f.once(ctx)
		if ctx.Err() != nil {
			f.in.stopLogPump(false)
			return
		}
		if over {
			f.in.stopLogPump(true)
			seen.Stderr = lastLines(f.r.outputTail(ctx, f.name, "stderr", f.began))
			if seen.Exit != nil {
				seen.Message = f.terminationMessage(ctx, seen.Exit)
				exit := *seen.Exit
				exit.Err, seen.Exit = f.r.mask(exit.Err), &exit
			}
			f.r.post(event{task: f.index, seen: seen})
			return
		}
	}
}

// once waits for the exit through the current driver process. It returns over = false if the caller must try again.
func (f *follower) once(ctx context.Context) (seen task.Observed, over bool) {
	d, err := f.r.deps.Drivers.Get(ctx, f.driver)
	switch {
	case errors.Is(err, driverset.ErrUnknown):
		return f.lost(ctx, err), true
	case err != nil:
		wake.Sleep(ctx, retryPause)
		return seen, false
	}
	if f.recover {
		if again, err := f.recoverTask(ctx, d); again {
			return seen, false
		} else if err != nil {
			return f.vanished(ctx, d, err), true
		}
	}
	f.in.process.Store(d)
	if !wake.Closed(f.in.known) {
		close(f.in.known)
		if f.in.restored {
			f.r.notify(f.index, f.in, standing.CannotStop, "")
		}
	}
	result, err := d.WaitTask(ctx, f.in.id)
	if err == nil {
		return task.Observed{Kind: task.Exited, Exit: result, At: time.Now()}, true
	}
	f.recover = true
	if errors.Is(err, plugins.ErrTaskNotFound) {
		f.tried++
		if f.tried > 1 {
			return f.vanished(ctx, d, err), true
		}
		return seen, false
	}
	f.backOff(ctx, d)
	return seen, false
}

// backOff pauses after a call has failed for no clear reason. It returns early if the driver's process ends.
func (f *follower) backOff(ctx context.Context, d *driverset.Driver) {
	timer := time.NewTimer(retryPause)
	defer timer.Stop()
	select {
	case <-d.Gone:
	case <-timer.C:
	case <-ctx.Done():
	}
}

// recoverTask has a new driver process take over the task. It returns true if this must be retried, and an error if
// the task is lost.
func (f *follower) recoverTask(ctx context.Context, d *driverset.Driver) (again bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	err = d.RecoverTask(ctx, f.in.handle)
	switch {
	case err == nil:
		f.recover = false
		f.reportSurvivor(ctx, d)
		return false, nil
	case ctx.Err() != nil || !isDriverError(ctx, d, err):
		f.backOff(ctx, d)
		return true, nil
	}
	return false, err
}

// isDriverError reports whether an error came from the driver itself, and not from a broken connection to its
// process.
func isDriverError(ctx context.Context, d *driverset.Driver, err error) bool {
	if errors.Is(err, plugins.ErrUnavailable) || wake.Closed(d.Gone) {
		return false
	}
	_, err = d.Capabilities(ctx)
	return err == nil
}

// vanished cleans up a task that its driver cannot recover, so that it is started again.
func (f *follower) vanished(ctx context.Context, d *driverset.Driver, why error) task.Observed {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	err := d.DestroyTask(ctx, f.in.id, true)
	if err != nil && !errors.Is(err, plugins.ErrTaskNotFound) {
		f.r.log.Warn("cannot destroy a lost task", "task", f.name, "error", err)
	}
	f.r.sweep(f.name)
	if f.in.beforeBoot {
		return task.Observed{Kind: task.Vanished, Err: string(errtext.MachineBooted)}
	}
	return task.Observed{Kind: task.Vanished, Err: fmt.Sprintf("task could not be found again: %v", why)}
}

// lost kills a task whose driver is no longer available on this node. One that may outlive that counts as running until the agent
// has the driver again or the machine has rebooted, because the servers would give its volumes to another.
func (f *follower) lost(ctx context.Context, why error) task.Observed {
	if end := f.r.deps.End; !f.r.deps.Boot && (end == nil || !end(ctx, f.in.handle.Config)) {
		const text = "cannot be watched or stopped until the agent has its driver again, or the machine reboots: "
		f.r.notify(f.index, f.in, standing.CannotStop, text+why.Error())
		<-ctx.Done()
		return task.Observed{}
	}
	f.r.sweep(f.name)
	return task.Observed{Kind: task.Exited, Err: fmt.Sprintf("task was ended: %v", why)}
}

// sweep kills the processes that are left in a task's control group.
func (r *Runner) sweep(name string) {
	if r.deps.Sweep == nil {
		return
	}
	if err := r.deps.Sweep(r.id, name); err != nil {
		r.log.Warn("cannot end what is left of a task", "task", name, "error", err)
	}
}

// kill stops a task in the background. The goroutine that waits for the task reports its exit.
func (r *Runner) kill(ctx context.Context, t *taskRun, a task.Action) {
	in := t.running
	driver := t.task.Driver
	spec, name := t.task, t.task.Name
	if in == nil {
		return // cannot happen: a task that is killed has been started
	}
	in.killBy = time.Now().Add(a.Timeout)
	r.wg.Go(func() {
		a.Timeout = r.preStop(spec, in, a.Timeout)
		for ctx.Err() == nil {
			err := r.stopOnce(ctx, driver, in, a)
			if err == nil || errors.Is(err, driverset.ErrUnknown) || wake.Closed(in.ended) {
				return
			}
			if errors.Is(err, plugins.ErrTaskNotFound) {
				// Pause and retry: the driver has restarted, and has not recovered the task yet. If the task is really gone,
				// the goroutine that waits for its exit reports that.
				wake.Sleep(ctx, recoverPause)
				continue
			}
			if ctx.Err() == nil {
				r.log.Warn("cannot stop a task, trying again", "task", name, "error", err)
			}
			if ctx.Err() == nil && !errors.Is(err, plugins.ErrUnavailable) { // the driver's process is back in a moment
				r.notify(t.index, in, standing.CannotStop, "cannot be stopped yet: "+r.mask(err.Error()))
			}
			wake.Sleep(ctx, retryPause)
		}
	})
}

func (r *Runner) stopOnce(ctx context.Context, driver string, in *instance, a task.Action) error {
	d, err := r.deps.Drivers.Get(ctx, driver)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, a.Timeout+callTimeout)
	defer cancel()
	return d.StopTask(ctx, in.id, a.Timeout, a.Signal)
}

// dispose handles the exit of an instance. It saves the exit, and only then has the driver destroy the task. It is
// called on the loop.
func (r *Runner) dispose(ctx context.Context, t *taskRun) {
	in := t.running
	t.running = nil
	done, err := t.recorder.change(ctx, r.deps.DB, r.id, t.fill)
	if in == nil {
		return
	}
	close(in.ended)
	if in.endReview != nil {
		in.endReview()
	}
	if in.unfollow != nil {
		in.unfollow()
	}
	driver := t.task.Driver
	name := t.task.Name
	gone := t.gone
	rec := &t.recorder
	r.wg.Go(func() {
		defer r.post(event{task: -1}) // wake the loop, which may be waiting for the task to be destroyed
		defer close(gone)
		if err == nil {
			err = waitFor(ctx, done)
		}
		if err != nil {
			if ctx.Err() == nil {
				r.log.Error("cannot keep how a task ended", "task", name, "error", err)
			}
			return // leave the task in the driver, so that a restarted agent can ask for the exit again
		}
		r.forget(ctx, rec, driver, name, in.id)
	})
}

// forget destroys an ended instance in its driver, and removes its handle from the record.
func (r *Runner) forget(ctx context.Context, rec *recorder, driver, name, id string) {
	r.destroy(ctx, driver, name, id)
	err := rec.changeLater(ctx, r.deps.DB, r.id, func(rec *db.TaskRecord) {
		if rec.ID == id {
			rec.Handle = nil
		}
	})
	if err != nil && ctx.Err() == nil {
		r.log.Error("cannot keep the task's state", "task", name, "error", err)
	}
}

// destroy removes an ended task from its driver.
func (r *Runner) destroy(ctx context.Context, driver, name, id string) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	d, err := r.deps.Drivers.Get(ctx, driver)
	if err == nil {
		err = d.DestroyTask(ctx, id, true)
		if !d.Caps.RotatesLogs {
			r.sweep(name) // the agent created the control groups, so it removes them
		}
	}
	if err != nil && !errors.Is(err, plugins.ErrTaskNotFound) && ctx.Err() == nil {
		r.log.Warn("cannot clean up an ended task", "task", name, "error", err)
	}
	if err := r.dir.DropRecord(name); err != nil {
		r.log.Warn("cannot remove a task's record", "task", name, "error", err)
	}
}

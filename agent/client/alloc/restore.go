package alloc

import (
	"context"
	"fmt"
	"time"

	"github.com/steppe-project/steppe/agent/client/task"
	"github.com/steppe-project/steppe/model/standing"
)

// restore takes over the tasks of an earlier run of the agent. The loop calls it first.
func (r *Runner) restore(ctx context.Context) {
	for _, t := range r.tasks {
		rec := &t.recorder.record
		if standing.Notice(t.history, standing.DiskHold) != "" { // until the node finds room
			r.diskHold.Store(true)
		}
		switch {
		case t.status.Phase == task.Waiting && !t.status.Started && rec.Handle == nil:
			r.disposeFirstStart(ctx, t)
		case !t.status.Alive():
			if rec.Handle != nil {
				r.disposeLeftover(ctx, t)
			}
		case rec.Handle != nil:
			r.resume(ctx, t)
		default:
			r.restartInterrupted(ctx, t)
		}
	}
}

// resume reattaches to a task that was running when the agent stopped.
func (r *Runner) resume(ctx context.Context, t *taskRun) {
	rec := &t.recorder.record
	if t.status.Phase == task.Starting { // it has a handle, so it started just before the agent stopped
		t.status.Phase = task.Running
		t.status.Started, t.status.Booted = true, t.status.Booted && r.deps.Boot
		t.status.Warming = t.task.Warms()
		t.status.StartedAt = time.Now()
	}
	t.running = &instance{
		id: rec.Handle.Config.ID, handle: wholeHandle(r.dir, rec.Handle), pump: r.resumeOutput(t, rec.Handle), ended: make(chan struct{}),
		restored: true, beforeBoot: r.deps.Boot || t.status.Booted,
	}
	t.gone, t.unknownSinceBoot = make(chan struct{}), t.running.beforeBoot
	r.follow(t, t.running)
	if t.status.Phase == task.Killing {
		r.kill(ctx, t, r.core.killAction(r.order(), t.index, time.Now()))
	}
}

// restartInterrupted handles a task whose start was under way when the agent died. It destroys whatever that start
// left, and starts the task again.
func (r *Runner) restartInterrupted(ctx context.Context, t *taskRun) {
	index := t.index
	driver := t.task.Driver
	name := t.task.Name
	id := t.recorder.record.ID
	launched := t.recorder.record.Launched
	t.status.Phase = task.Starting
	r.wg.Go(func() {
		r.destroy(ctx, driver, name, id)
		r.sweep(name)
		if ctx.Err() != nil {
			return
		}
		why := fmt.Sprintf("the agent ended while %s was being started", name)
		r.post(event{task: index, seen: task.Observed{Kind: task.Vanished, Err: why, Launched: launched}})
	})
}

// disposeFirstStart destroys anything left over from a task's first start. The first start does not wait for the task's state
// to be written to disk, so after a crash a task that is recorded as waiting may in fact be running.
func (r *Runner) disposeFirstStart(ctx context.Context, t *taskRun) {
	t.gone = make(chan struct{})
	gone := t.gone
	driver := t.task.Driver
	name := t.task.Name
	id := t.recorder.record.ID
	r.wg.Go(func() {
		defer r.post(event{task: -1})
		defer close(gone)
		r.destroy(ctx, driver, name, id)
	})
}

// disposeLeftover cleans up after a task that had ended, but was not destroyed in its driver before the agent
// stopped.
func (r *Runner) disposeLeftover(ctx context.Context, t *taskRun) {
	handle := wholeHandle(r.dir, t.recorder.record.Handle)
	in := &instance{id: handle.Config.ID, handle: handle}
	t.gone = make(chan struct{})
	gone := t.gone
	driver := t.task.Driver
	name := t.task.Name
	rec := &t.recorder
	r.wg.Go(func() {
		defer r.post(event{task: -1})
		defer close(gone)
		r.recoverEnded(ctx, driver, in)
		r.forget(ctx, rec, driver, name, in.id)
	})
}

// recoverEnded has a driver recover a task that has ended, so that it can then destroy what is left of it.
func (r *Runner) recoverEnded(ctx context.Context, driver string, in *instance) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	d, err := r.deps.Drivers.Get(ctx, driver)
	if err == nil {
		err = d.RecoverTask(ctx, in.handle)
	}
	if err != nil && ctx.Err() == nil {
		r.log.Debug("an ended task is not known to its driver", "task", in.id, "error", err)
	}
}

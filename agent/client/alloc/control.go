package alloc

import (
	"context"
	"time"

	"github.com/steppe-project/steppe/agent/client/driverset"
	"github.com/steppe-project/steppe/agent/client/task"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/plugins"
)

// These bound the wait for a restarted driver to recover a task.
const (
	recoveryPatience = 5 * time.Second
	recoveryPoll     = 5 * time.Millisecond
)

// ask runs f on the runner's goroutine and waits for it to finish.
func (r *Runner) ask(ctx context.Context, f func()) error {
	done := make(chan struct{})
	select {
	case r.events <- event{task: -1, apply: func() { f(); close(done) }}:
	case <-r.quit:
		return model.Errorf(model.CodeInvalid, "allocation %s has ended", r.id)
	case <-ctx.Done():
		return ctx.Err()
	}
	select {
	case <-done:
		return nil
	case <-r.quit:
		return model.Errorf(model.CodeInvalid, "allocation %s has ended", r.id)
	}
}

// Restart restarts the named task, or every running task if name is empty. With all, tasks that have ended start
// again too. It returns once the restarts have begun.
func (r *Runner) Restart(ctx context.Context, name string, all bool) error {
	if err := r.checkRestart(ctx, name); err != nil {
		return err
	}
	var refused error
	err := r.ask(ctx, func() {
		t, err := r.find(name)
		if err != nil {
			refused = err
			return
		}
		if r.diskHold.Swap(false) && !all { // its tasks are waiting to restart already
			return
		}
		if t != nil {
			if !t.status.Up() && !all {
				refused = model.Errorf(model.CodeInvalid, "Task not running")
				return
			}
			t.nonce++
			t.revive = all
			t.unhealthy = ""
			return
		}
		for _, t := range r.tasks {
			if t.role != rolePoststop && (all || t.status.Up()) {
				t.nonce++
				t.revive = all
				t.unhealthy = ""
			}
		}
	})
	if err != nil {
		return err
	}
	return refused
}

// find returns the task of that name, or nil if name is empty.
func (r *Runner) find(name string) (*taskRun, error) {
	if name == "" {
		return nil, nil
	}
	for _, t := range r.tasks {
		if t.task.Name == name {
			return t, nil
		}
	}
	return nil, model.Errorf(model.CodeNotFound, "Could not find task named %q in allocation %s", name, r.id)
}

// Live is a running task, with the driver and the id under which the driver knows it.
type Live struct {
	Task   string
	Driver string
	ID     string
	// Env has the variables that a command in the task gets in place of those with which the task has started.
	Env map[string]string

	spec     *model.Task
	instance *instance
}

// Config returns what the driver was given to start the task.
func (l Live) Config() *plugins.TaskConfig { return l.instance.handle.Config }

// Ended is closed when this run of the task has ended.
func (l Live) Ended() <-chan struct{} { return l.instance.ended }

// Live returns the named task if it is running, or all running tasks if name is empty.
func (r *Runner) Live(ctx context.Context, name string) ([]Live, error) {
	if d := r.debugRunner(name); d != nil {
		if d.Dead(name) {
			return nil, nil
		}
		return d.Live(ctx, name)
	}
	var out []Live
	var refused error
	err := r.ask(ctx, func() {
		if _, refused = r.find(name); refused != nil {
			return
		}
		for _, t := range r.tasks {
			if t.running != nil && (name == "" || t.task.Name == name) {
				env := r.database.newerEnv(t)
				out = append(out, Live{Task: t.task.Name, Driver: t.task.Driver, ID: t.running.id, Env: env, spec: t.task, instance: t.running})
			}
		}
	})
	if err != nil {
		return nil, err
	}
	return out, refused
}

// Driver returns the driver of a running task. A driver process that has just been restarted does not know the
// task yet, so Driver waits up to recoveryPatience until it has recovered it.
func (r *Runner) Driver(ctx context.Context, l Live) (*driverset.Driver, error) {
	patience, cancel := context.WithTimeout(ctx, recoveryPatience)
	defer cancel()
	for {
		d, err := r.deps.Drivers.Get(ctx, l.Driver)
		if err != nil || l.instance.process.Load() == d || wake.Closed(l.instance.ended) || patience.Err() != nil {
			return d, err
		}
		wake.Sleep(patience, recoveryPoll)
	}
}

// Signal sends a signal to the named task, or to all tasks if name is empty.
func (r *Runner) Signal(ctx context.Context, name, signal string) error {
	live, err := r.Live(ctx, name)
	if err != nil {
		return err
	}
	if len(live) == 0 {
		return model.Errorf(model.CodeInvalid, "Task not running")
	}
	for _, l := range live {
		d, err := r.Driver(ctx, l)
		if err != nil {
			return err
		}
		s, ok := d.Driver.(plugins.SignalTasker)
		if !ok || !d.Caps.SendSignals {
			return model.Errorf(model.CodeInvalid, "driver %s of task %s cannot send signals", l.Driver, l.Task)
		}
		if err := s.SignalTask(ctx, l.ID, signal); err != nil {
			return model.Errorf(model.CodeInvalid, "signal %s to task %s: %w", signal, l.Task, err)
		}
		r.noteFor(l.Task, task.SignalEvent(time.Now(), signal))
	}
	return nil
}

// noteFor adds an event to a task's history. It may be called from any goroutine, since the list of tasks never
// changes.
func (r *Runner) noteFor(name string, e *model.TaskEvent) {
	if d := r.debugRunner(name); d != nil {
		d.noteFor(name, e)
	}
	for i := range r.tasks {
		if r.tasks[i].recorder.key == name {
			r.post(event{task: i, note: e})
		}
	}
}

// noteDriver adds a driver's message to the history of its task.
func (r *Runner) noteDriver(e *plugins.TaskEvent) {
	note := task.DriverEvent(e.Timestamp, r.mask(e.Message), e.Annotations)
	for k, v := range e.Annotations {
		note.Details[k] = r.mask(v)
	}
	r.noteFor(e.TaskName, note)
}

// Has tells whether the allocation has a task of that name.
func (r *Runner) Has(name string) bool {
	for i := range r.tasks {
		if r.tasks[i].recorder.key == name {
			return true
		}
	}
	return r.debugRunner(name) != nil
}

// Dead reports whether a task has ended and will not be restarted.
func (r *Runner) Dead(name string) bool {
	if !r.EndedAt().IsZero() {
		return true
	}
	if d := r.debugRunner(name); d != nil {
		return d.Dead(name)
	}
	u := r.Status()
	return u != nil && u.TaskStates[name] != nil && u.TaskStates[name].State == model.TaskDead
}

package alloc

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/steppe-project/steppe/agent/client/check"
	"github.com/steppe-project/steppe/agent/client/network"
	"github.com/steppe-project/steppe/agent/client/task"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
)

const (
	// postStartLimit bounds a post_start hook.
	postStartLimit = time.Hour
	// exitLag is how long after its last process the end of a task may be reported.
	exitLag = 500 * time.Millisecond
	// signalTime is the part of kill_timeout that a pre_stop hook must leave to the kill signal.
	signalTime = 2 * time.Second
)

// warmUp runs a task's post_start hook and then its startup_check. It implements preparer.
type warmUp struct {
	noSteps
	r *Runner
	t *taskRun
}

// Follow implements preparer. An agent that restarts before both have passed begins again.
func (w warmUp) Follow(in *instance) {
	r, t, spec := w.r, w.t, w.t.task
	if in.restored && !t.status.Warming {
		return
	}
	r.wg.Go(func() {
		ctx, cancel := r.during(in)
		defer cancel()
		err := r.runHook(ctx, spec.Name, spec.PostStart, postStartLimit)
		if err != nil {
			err = fmt.Errorf("the post_start hook failed: %w", err)
		} else if spec.StartupCheck != nil {
			err = r.awaitStartup(ctx, spec)
		}
		if err != nil { // a hook dies with its task, and may notice that first; the task's own end says more
			wake.Sleep(ctx, exitLag)
		}
		if ctx.Err() != nil { // the task has ended, or the agent stops, which says nothing about the task
			return
		}
		r.postWhile(r.ctx, func() {
			switch {
			case t.running != in || !t.serves():
			case err != nil:
				t.nonce++
				t.revive = false
				t.unhealthy = err.Error()
			default:
				r.services.dirty = true
				r.handle(r.ctx, event{task: t.index, seen: task.Observed{Kind: task.Warmed}})
				close(t.warmed)
				t.warmed = make(chan struct{})
			}
		})
	})
}

// during returns a context that ends with an instance.
func (r *Runner) during(in *instance) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(r.ctx)
	r.wg.Go(func() {
		defer cancel()
		select {
		case <-in.ended:
		case <-ctx.Done():
		}
	})
	return ctx, cancel
}

// awaitStartup runs a task's startup_check until it passes or becomes critical.
func (r *Runner) awaitStartup(ctx context.Context, t *model.Task) error {
	wake.Sleep(ctx, t.StartupCheck.InitialDelay)
	probe, err := r.probeOf(ctx, t.Name, t.StartupCheck, "")
	if err != nil {
		return err
	}
	ctx, decided := context.WithCancel(ctx)
	defer decided()
	m := check.NewMonitor(t.StartupCheck, probe, check.State{})
	m.Run(ctx, func(check.State) { decided() }, func() {})
	if last := m.Last(); last.Status != model.CheckPassing {
		return fmt.Errorf("the startup_check failed: %s", last.Line())
	}
	return nil
}

// probeOf returns the probe of a check that belongs to no service. If host is set, the probe connects to it from the task's
// network, so it reaches only what the task does.
func (r *Runner) probeOf(ctx context.Context, name string, block *model.ServiceCheck, host string) (check.Probe, error) {
	b := buildOf(r.Assigned())
	given, err := r.ensureAttached(ctx, b)
	for err != nil && wake.Sleep(ctx, attachPause) { // restoreAttachments has logged the error
		given, err = r.ensureAttached(ctx, b)
	}
	if err != nil {
		return nil, err
	}
	var probe check.Probe
	err = r.ask(ctx, func() {
		v := r.resolver(r.attachRequest(b), given)
		v.of.Expand, v.host = v.expand, host
		probe = v.check(&serviceSpec{}, network.Need{Task: name}, block).probe
	})
	if err != nil {
		return nil, err
	}
	return r.masked(strict(probe)), nil
}

// runHook runs a hook of the named task. The hook may be nil.
func (r *Runner) runHook(ctx context.Context, name string, h *model.TaskHook, limit time.Duration) error {
	if h == nil {
		return nil
	}
	ctx, cancel := context.WithTimeoutCause(ctx, limit, fmt.Errorf("it did not end within %v", limit))
	defer cancel()
	if h.Sleep > 0 {
		wake.Sleep(ctx, h.Sleep)
		return context.Cause(ctx)
	}
	probe, err := r.probeOf(ctx, name, h.Check(limit), h.Host)
	if err != nil {
		return err
	}
	result := probe(ctx)
	for result.Status == model.CheckPending && wake.Sleep(ctx, retryPause) { // the driver is restarting
		result = probe(ctx)
	}
	switch {
	case result.Status == model.CheckPassing || result.Code != 0: // as in Kubernetes, any answer to a request will do
		return nil
	case ctx.Err() != nil:
		return context.Cause(ctx)
	}
	return errors.New(result.Line())
}

// preStop runs a task's pre_stop hook, and returns what is left of the kill timeout.
func (r *Runner) preStop(t *model.Task, in *instance, timeout time.Duration) time.Duration {
	if t.PreStop == nil || timeout <= 0 || in.hooked.Swap(true) {
		return timeout
	}
	ctx, cancel := r.during(in)
	defer cancel()
	began := time.Now()
	if err := r.runHook(ctx, t.Name, t.PreStop, timeout-min(signalTime, timeout/4)); err != nil && ctx.Err() == nil {
		r.noteFor(t.Name, task.Event(model.EventHookMessage, time.Now(), "The pre_stop hook failed: "+err.Error()))
	}
	return max(0, timeout-time.Since(began))
}

// checkStart returns a function that waits until a check may begin: after its initial_delay, and once its tasks are warm.
// The function returns false if its context ends first. checkStart is called on the loop.
func (r *Runner) checkStart(owner string, delay time.Duration) func(context.Context) bool {
	var warming []chan struct{}
	var rest time.Duration
	for _, t := range r.tasks {
		if !t.owns(owner) {
			continue
		}
		rest = max(rest, min(delay, delay-time.Since(t.status.StartedAt)))
		if t.status.Warming {
			warming = append(warming, t.warmed)
		}
	}
	return func(ctx context.Context) bool {
		if rest > 0 {
			wake.Sleep(ctx, rest)
		}
		for _, warmed := range warming {
			select {
			case <-warmed:
			case <-ctx.Done():
			}
		}
		return ctx.Err() == nil
	}
}

// startupChecks returns a pending check for each of a service's tasks that is not warm yet.
func (r *Runner) startupChecks(owner string) (out []*model.CheckState) {
	for _, t := range r.tasks {
		if t.owns(owner) && t.status.Warming && t.status.Up() {
			out = append(out, &model.CheckState{Name: t.task.Name + "-startup", Status: model.CheckPending, Since: t.status.StartedAt.UnixNano(), Unmet: true})
		}
	}
	return out
}

// followPod passes a change of the allocation's pod on to its templates, and a shorter grace period to the tasks that are being
// killed. It is called on the loop.
func (r *Runner) followPod(before, now *model.Allocation) {
	if before.Pod.Equal(now.Pod) {
		return
	}
	for _, t := range r.tasks {
		t.templates.Refresh()
		if t.status.Phase != task.Killing || t.running == nil {
			continue
		}
		if a := r.core.killAction(r.order(), t.index, time.Now()); a.Timeout < time.Until(t.running.killBy) {
			r.kill(r.ctx, t, a)
		}
	}
}

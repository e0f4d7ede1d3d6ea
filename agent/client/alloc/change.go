package alloc

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/client/task"
	"github.com/steppe-project/steppe/model"
)

// trial tracks a task from the moment that its templates get changed variables until it has proved healthy with the new values.
// The task's status reports list the change during that time, and the servers make the group's next instance wait. Only the
// runner's event loop accesses a trial.
type trial struct {
	change *model.TemplateChange // nil if no trial is in progress; copied on write
	// since is when the task was restarted or signalled with the new values; zero while its files are being rendered.
	since time.Time
	// rejected is set when the template's change script has failed. The variable change then counts as failed, although the
	// process keeps running.
	rejected bool
	// release gives back the leader's permission to apply the variable change, so that another instance can get it. It is nil
	// if the task does not hold that permission.
	release func()
	// recorded closes when the servers have committed the change; nil when nobody waits for that.
	recorded chan struct{}
	// waiting is the message that says that the task is waiting for permission to apply a change; "" if it has not
	// had to wait.
	waiting string
	// corrected is set if the variable was rewritten while the task was still trying out the previous value. If the task then
	// fails, it restarts without delay.
	corrected bool
}

// strategy returns the update block that paces the rollout of changed variables. It is nil if all instances take
// them at once, and for batch jobs, whose tasks are not expected to keep running.
func (r *Runner) strategy() *model.UpdateStrategy {
	a := r.Assigned()
	return a.Job.DeploymentStrategy(groupOf(a))
}

// admit waits for the leader's permission to apply changed variables to a task, and starts tracking whether the task stays
// healthy with them. Call the returned function once the task has the new values. An allocation that is still trying out an
// earlier change needs no new permission, so it gets a corrected value first.
func (r *Runner) admit(ctx context.Context, t *taskRun, changed []model.ChangedVariable) (acted func(error), err error) {
	onTrial := false
	if err := r.ask(ctx, func() { onTrial = r.onTrial() }); err != nil {
		return nil, err
	}
	var release func()
	var recorded chan struct{}
	if !onTrial {
		notice := time.AfterFunc(waitNotice, func() { r.post(event{task: -1, apply: func() { r.noteWait(t, changed) }}) })
		release, err = r.deps.Watcher.ChangeTurn(ctx, r.id)
		notice.Stop()
		if err != nil {
			return nil, err
		}
		if r.strategy() == nil {
			return func(error) { r.keepTurnUntilReady(t, release) }, nil
		}
		release = r.withTurnRelease(release)
		recorded = make(chan struct{})
	}
	r.post(event{task: -1, apply: func() { r.beginTrial(t, changed, release, recorded) }})
	acted = func(failure error) { r.post(event{task: -1, apply: func() { r.tookChange(t, failure) }}) }
	if recorded == nil {
		return acted, nil
	}
	// The leader's permission is lost if the leader or this agent restarts, so wait until the change is recorded in
	// the replicated state.
	select {
	case <-recorded:
		return acted, nil
	case <-ctx.Done():
		acted(nil)
		return nil, ctx.Err()
	}
}

// withTurnRelease wraps done, which gives the permission to restart back to the leader. done runs when the returned function is
// called, or at the latest when the runner ends.
func (r *Runner) withTurnRelease(done func()) (release func()) {
	ctx, release := context.WithCancel(context.Background())
	r.wg.Go(func() {
		defer done()
		select {
		case <-ctx.Done():
		case <-r.quit:
		}
	})
	return release
}

func (r *Runner) onTrial() bool {
	return slices.ContainsFunc(r.tasks, func(t *taskRun) bool { return t.trial.change != nil })
}

func (r *Runner) noteWait(t *taskRun, changed []model.ChangedVariable) {
	if t.trial.waiting != "" {
		return
	}
	change := &model.TemplateChange{Variables: changed}
	t.trial.waiting = fmt.Sprintf("Variable %.300s has changed; the task keeps its values until the instances before it are healthy with the change",
		change.Paths())
	r.noteTrial(t, t.trial.waiting)
}

// templatesReported records why a task's files lack the current values, and reports it to the servers.
func (r *Runner) templatesReported(t *taskRun, problem string, held bool) {
	changed := problem != t.templateProblem
	t.templateProblem = problem
	if !held && t.trial.waiting != "" { // the variable was reverted, so there is no change left to wait for
		t.trial.waiting = ""
		changed = true
	}
	if changed {
		r.report(false)
	}
}

// noteTrial saves a task's progress in applying changed variables, and reports it to the servers. If text is not empty, it is
// added as a task event.
func (r *Runner) noteTrial(t *taskRun, text string) {
	if text != "" {
		t.note(task.Event(eventTemplate, time.Now(), text))
	}
	r.persist(r.ctx, t)
	r.report(true)
}

func (r *Runner) beginTrial(t *taskRun, changed []model.ChangedVariable, release func(), recorded chan struct{}) {
	if release == nil {
		release = t.trial.release
	}
	t.trial = trial{change: t.trial.change.With(changed), release: release, recorded: recorded}
	r.noteTrial(t, "")
}

// tookChange records that a task has been restarted or notified with changed variables, and starts timing its health.
// failure is the error of the change script or signal, if any.
func (r *Runner) tookChange(t *taskRun, failure error) {
	t.trial.since = time.Now()
	if failure != nil && t.trial.change != nil {
		t.trial.rejected = true
		r.failTrial(t, r.mask(failure.Error()))
	}
}

// confirmed is called with each report that the servers have committed. It does not block.
func (r *Runner) confirmed(u *model.AllocUpdate) {
	for _, t := range r.tasks {
		if s := u.TaskStates[t.recorder.key]; s == nil || s.TemplateChange == nil {
			continue
		}
		go r.post(event{task: -1, apply: func() { // no goroutine leak: post returns when the event loop ends
			if t.trial.recorded != nil {
				close(t.trial.recorded)
				t.trial.recorded = nil
			}
		}})
	}
}

// variableChanged records that a variable was rewritten before a task had proved healthy with the previous value. The new value
// may be a fix, so the task's restart delay is cut short. The call does not block: if the runner's event loop is busy, the task
// restarts after its normal delay.
func (r *Runner) variableChanged(t *taskRun) {
	select {
	case r.events <- event{task: -1, apply: func() { t.trial.corrected = r.onTrial() }}:
	default:
	}
}

// retryCorrected skips the restart delay of tasks that failed with a variable which has been rewritten since.
func (r *Runner) retryCorrected() {
	for _, t := range r.tasks {
		if t.trial.corrected && t.status.Phase == task.Delaying && !t.restarting() {
			t.trial.corrected = false
			t.nonce++
			t.revive, t.unhealthy = false, ""
		}
	}
}

// judgeTrials decides, for each task that has applied changed variables, whether it has proved healthy or has failed.
// It returns when to check again, or zero if there is no need.
func (r *Runner) judgeTrials(now time.Time) (wake time.Time) {
	for _, t := range r.tasks {
		if t.trial.change == nil || t.trial.since.IsZero() || r.awaitsDrivers() || r.order().stop() {
			continue
		}
		wake = earlier(wake, r.judgeTrial(t, now))
	}
	return wake
}

func earlier(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}

func (r *Runner) judgeTrial(t *taskRun, now time.Time) (wake time.Time) {
	u := r.strategy()
	if u == nil { // the job no longer has rolling updates
		r.passTrial(t)
		return wake
	}
	if well, ok := r.healthyAt(t, u); ok && !now.Before(well) {
		r.passTrial(t)
		return wake
	} else if ok {
		wake = well
	}
	if t.trial.change.Failure != "" {
		return wake
	}
	deadline := t.trial.since.Add(r.core.patience(u))
	if crashed := r.crashed(t.trial.since); crashed != "" {
		r.failTrial(t, crashed)
	} else if !now.Before(deadline) {
		r.failTrial(t, cmp.Or(r.core.unhealthyReason(u), fmt.Sprintf("Not healthy by healthy_deadline (%v)", r.core.patience(u))))
	} else {
		wake = earlier(wake, deadline)
	}
	return wake
}

// healthyAt returns when the allocation will have been healthy for long enough since the task took its change. It
// returns false if the allocation is not healthy now.
func (r *Runner) healthyAt(t *taskRun, u *model.UpdateStrategy) (time.Time, bool) {
	since, well := r.core.healthySince(u)
	if !well || r.core.checksFor(u).opening || t.trial.rejected || t.restarting() || t.templates.Owes() {
		return since, false
	}
	need := u.MinHealthyTime
	if t.status.StartedAt.Before(t.trial.since) && u.HealthCheck == model.HealthCheckChecks {
		// The task was signalled and not restarted, so wait until every check has run again.
		for _, spec := range r.services.specs {
			for _, c := range spec.checks {
				need = max(need, min(c.Interval+c.Timeout, u.HealthyDeadline/2))
			}
		}
	}
	if since.Before(t.trial.since) {
		since = t.trial.since
	}
	return since.Add(need), true
}

// crashed returns a description of a task that has exited or failed to start since the given time, or "" if no task
// has.
func (r *Runner) crashed(since time.Time) string {
	for _, t := range r.tasks {
		waits := t.status.Phase == task.Delaying && !t.restarting()
		failed := t.status.Phase == task.Dead && t.status.Failed
		if !waits && !failed {
			continue
		}
		for _, e := range slices.Backward(t.history) {
			ends := e.Type == model.EventTerminated || e.Type == model.EventSetupFailure || e.Type == model.EventDriverFailure
			if ends && (failed || e.Time >= since.UnixNano()) {
				return fmt.Sprintf("task %q failed: %s", t.task.Name, e.DisplayMessage)
			}
		}
	}
	return ""
}

func (r *Runner) failTrial(t *taskRun, why string) {
	failed := *t.trial.change
	failed.Failure = fmt.Sprintf("%.300s", why)
	t.trial.change = &failed
	t.trial.endTurn() // release the permission to restart, which other instances may need
	r.noteTrial(t, fmt.Sprintf("The change of variable %.300s stops at this instance; %s", failed.Paths(), failed.Remedy(r.Assigned().Alloc.Namespace)))
}

func (r *Runner) passTrial(t *taskRun) {
	text := ""
	if t.trial.change.Failure != "" {
		text = fmt.Sprintf("The task is healthy again; the change of variable %.300s goes on", t.trial.change.Paths())
	}
	t.trial.endTurn()
	t.trial = trial{}
	r.noteTrial(t, text)
}

func (tr *trial) endTurn() {
	if tr.release != nil {
		tr.release()
		tr.release = nil
	}
}

package alloc

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/client/hook"
	"github.com/steppe-project/steppe/agent/client/task"
	"github.com/steppe-project/steppe/agent/client/template"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/plugins"
)

const (
	eventTemplate = "Template"
	// turnLimit is the longest that a restarting task may keep the other instances of its group from restarting, if
	// the group has no healthy_deadline.
	turnLimit = 5 * time.Minute
)

func (r *Runner) newTemplates(run *taskRun) *template.Set {
	t := run.task
	return template.New(template.Config{
		Dir: r.dir, Task: t,
		Pod: func() *model.AllocPod { return r.Assigned().Alloc.Pod },
		Token: func(name string) string {
			if !slices.ContainsFunc(t.ExposedIdentities(), func(w *model.WorkloadIdentity) bool { return w.Name == name }) {
				return ""
			}
			return run.identities.saved(name).Text
		},
		Watch: func(q msg.WatchQuery, changed func()) template.Handle {
			answered := false // needs no lock, because the watcher calls back from one goroutine
			return r.deps.Watcher.Watch(q, func() {
				changed()
				if answered && q.Kind == msg.WatchVariable {
					r.variableChanged(run)
				}
				answered = true
			})
		},
		Admit: func(ctx context.Context, changed []model.ChangedVariable) (func(error), error) {
			return r.admit(ctx, run, changed)
		},
		Report: func(problem string, held bool) {
			r.post(event{task: -1, apply: func() { r.templatesReported(run, problem, held) }})
		},
		Tell: func(text string) { r.noteFor(t.Name, task.Event(eventTemplate, time.Now(), text)) },
	})
}

// templateFiles renders a task's template blocks. It implements preparer.
type templateFiles struct {
	noSteps
	r *Runner
	t *taskRun
}

// Fetch implements preparer.
func (f *templateFiles) Fetch(ctx context.Context, p *startPlan) error {
	b, err := p.layOut(ctx)
	if err != nil {
		return err
	}
	if f.t.identities != nil { // templates may read the tokens
		if err := f.t.identities.saveSigned(); err != nil {
			return err
		}
	}
	return f.t.templates.Prepare(ctx, b, p.ran)
}

// Close implements preparer.
func (f *templateFiles) Close() { f.t.templates.Close() }

// Follow implements preparer. It renders again when values change, and applies the change modes.
func (f *templateFiles) Follow(in *instance) {
	r, t := f.r, f.t
	ctx, stop := context.WithCancel(r.ctx)
	in.unfollow = stop
	p := &startPlan{r: r, index: t.index, assigned: buildOf(r.Assigned()), task: t.task, id: in.id}
	r.wg.Go(func() {
		if t.identities != nil {
			p.tokenEnv = t.identities.savedEnv()
		}
		p.recallLinks()
		for ; ctx.Err() == nil; wake.Sleep(ctx, attachPause) {
			var err error
			if p.attached, err = r.ensureAttached(ctx, p.assigned); err != nil {
				continue // restoreAttachments has already logged the error
			}
			if _, b, err := p.describe(ctx); err == nil {
				b.Env = hook.NewEnv(b)
				select {
				case <-in.known:
					t.templates.Follow(ctx, b, &changer{r, t, in, b})
				case <-ctx.Done():
				}
				return
			}
		}
	})
}

// changer applies the change modes of templates to one instance. It implements template.Actor.
type changer struct {
	r  *Runner
	t  *taskRun
	in *instance
	b  *hook.Build
}

func (c *changer) Turn(ctx context.Context) (func(), error) {
	notice := time.AfterFunc(waitNotice, func() {
		c.t.templates.Tell("A template has changed; the restart waits for its turn (max_parallel of the update block)")
	})
	defer notice.Stop()
	return c.r.deps.Watcher.RestartTurn(ctx, c.r.id)
}

func (c *changer) Restart(done func()) {
	t := c.t
	c.r.post(event{task: -1, apply: func() {
		if t.running == c.in && t.serves() {
			t.nonce++
			t.revive = false
			t.unhealthy = ""
		}
	}})
	c.r.keepTurnUntilReady(t, done)
}

// keepTurnUntilReady holds the leader's restart permission until the task is ready or has ended, at most for
// healthy_deadline. It then calls done to return the permission.
func (r *Runner) keepTurnUntilReady(t *taskRun, done func()) {
	ready := make(chan struct{})
	limit := turnLimit
	if u := groupOf(r.Assigned()).Update; u != nil && u.HealthyDeadline > 0 {
		limit = u.HealthyDeadline
	}
	r.post(event{task: -1, apply: func() { t.turns = append(t.turns, ready) }})
	r.wg.Go(func() {
		defer done()
		select {
		case <-ready:
		case <-time.After(limit):
		case <-r.quit:
		}
	})
}

// endTurns gives back the leader's permission to restart once a task is ready again or has ended, so that other instances can
// restart. It runs on the event loop.
func (r *Runner) endTurns() {
	for _, t := range r.tasks {
		if len(t.turns) == 0 {
			continue
		}
		checks := r.core.checks
		if u := r.core.group.Update; u != nil {
			checks = r.core.checksFor(u)
		}
		if t.status.Phase == task.Dead || t.serves() && !t.status.Warming && checks.failing == "" && !checks.opening {
			for _, ready := range t.turns {
				close(ready)
			}
			t.turns = nil
		}
	}
}

func (c *changer) Reload(ctx context.Context, changed []*model.Template) bool {
	return c.r.database.reload(ctx, c.t, changed)
}

func (c *changer) Signal(ctx context.Context, signal string) error {
	return c.r.Signal(ctx, c.b.Task.Name, signal)
}

func (c *changer) Script(ctx context.Context, s *model.ChangeScript) error {
	out, err := c.r.execIn(ctx, *c.b, append([]string{s.Command}, s.Args...), cmp.Or(s.Timeout, callTimeout))
	if err == nil && out.Exit != (plugins.ExitResult{}) {
		err = fmt.Errorf("%s: %s",
			cmp.Or(out.Exit.Err, fmt.Sprint("exit code ", out.Exit.ExitCode)), lastLines(c.r.mask(string(out.Stdout)+string(out.Stderr))))
	}
	if err == nil {
		return nil
	}
	err = fmt.Errorf("change_script %s failed: %w", s.Command, err)
	if s.FailOnError {
		c.r.postWhile(ctx, func() { c.t.failure = c.r.mask(err.Error()) })
	}
	return err
}

// execIn runs a command in the task of b, with ${...} replaced.
func (r *Runner) execIn(ctx context.Context, b hook.Build, command []string, timeout time.Duration) (*plugins.ExecResult, error) {
	live, err := r.Live(ctx, b.Task.Name)
	if err != nil || len(live) == 0 {
		return nil, cmp.Or(err, fmt.Errorf("task %q does not run", b.Task.Name))
	}
	d, err := r.Driver(ctx, live[0])
	if err != nil {
		return nil, fmt.Errorf("%w: %w", plugins.ErrUnavailable, err)
	}
	execer, ok := d.Driver.(plugins.ExecTasker)
	if !ok || !d.Caps.Exec {
		return nil, fmt.Errorf("the driver %s cannot run commands in a task: use an http, tcp or grpc check, and no change_script", d.Name)
	}
	t := r.tasks[slices.IndexFunc(r.tasks, func(t *taskRun) bool { return t.recorder.key == live[0].Task })]
	b.Caps, b.Rendered = d.Caps, t.templates.Env()
	env := hook.NewEnv(&b)
	for i := range command {
		command[i] = env.Replace(command[i])
	}
	return execer.ExecTask(ctx, live[0].ID, command, timeout)
}

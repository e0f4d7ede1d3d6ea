package alloc

import (
	"context"
	"maps"
	"reflect"
	"time"

	"github.com/steppe-project/steppe/agent/client/task"
	"github.com/steppe-project/steppe/drivers/shim/settings"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/images"
	"github.com/steppe-project/steppe/model/standing"
	"github.com/steppe-project/steppe/model/tenancy"
	"github.com/steppe-project/steppe/plugins"
)

// reviewPause is the interval at which a refused image is checked again, since it may have been signed meanwhile.
const reviewPause = 5 * time.Minute

// rules are the demands of a namespace that may be newer than a running task.
type rules struct {
	trust    *images.Trust
	unmapped bool // the namespace demands user namespaces, and the allocation is older than that
}

// followRules reviews the running tasks if the rules are not those of the last call.
func (r *Runner) followRules(trust *images.Trust, mapsUsers bool) {
	now := &rules{trust, mapsUsers && !r.Assigned().MapsUsers}
	if r.Assigned().Alloc.ServerTerminal() || reflect.DeepEqual(r.rules.Swap(now), now) {
		return
	}
	r.post(event{task: -1, apply: func() {
		for _, t := range r.tasks {
			r.review(t)
		}
	}})
}

// review finds out in the background whether a running task could start again, and tells the user if not. It is called on the loop.
func (r *Runner) review(t *taskRun) {
	in, spec, now := t.running, t.task, r.rules.Load()
	if in == nil || now == nil || *now == (rules{}) && standing.Notice(t.history, standing.CannotStart)+standing.Notice(t.history, standing.Unmapped) == "" {
		return
	}
	if in.endReview != nil {
		in.endReview()
	}
	ctx, cancel := context.WithCancel(r.ctx)
	in.endReview = cancel
	unmapped := ""
	if now.unmapped && !tenancy.AsksUserNamespace(spec) {
		unmapped = "has no user namespace, because its instance is older than the rule: replace it with steppe job restart -reschedule"
	}
	r.wg.Go(func() {
		defer cancel()
		for {
			refusal := ""
			if err := r.checkImage(ctx, spec, in, unmapped != ""); err != nil {
				refusal = "runs on, but would not start again: " + r.mask(err.Error())
			}
			if ctx.Err() != nil {
				return
			}
			r.notify(t.index, in, standing.Unmapped, unmapped)
			r.notify(t.index, in, standing.CannotStart, refusal)
			if refusal == "" || !wake.Sleep(ctx, reviewPause) {
				return
			}
		}
	})
}

// checkImage returns the error that a start of a running task would have with its image. With mapped, that is a start in a user namespace.
func (r *Runner) checkImage(ctx context.Context, t *model.Task, in *instance, mapped bool) error {
	a, config := r.Assigned(), *in.handle.Config
	if a.Trust == nil && !mapped || config.ImageDigest == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	driver, err := r.deps.Drivers.Get(ctx, t.Driver)
	if err != nil {
		return err
	}
	keeper, ok := driver.Driver.(plugins.ImageKeeper)
	if !ok {
		return nil
	}
	if mapped {
		values := map[string]any{}
		maps.Copy(values, settings.Values(config.Msgpack))
		values["userns"] = "true"
		if config.Msgpack, err = settings.Encode(values); err != nil {
			return err
		}
	}
	p := &startPlan{r: r, assigned: buildOf(a), task: t}
	want := plugins.ImagePull{Task: &config, Digest: config.ImageDigest, Trust: (*plugins.ImageTrust)(a.Trust)}
	_, err = p.obtain(ctx, keeper, want, func(plugins.ImageProgress) {})
	return err
}

// checkRestart refuses to stop a task that could not start again with its image or, as a database, with its settings.
func (r *Runner) checkRestart(ctx context.Context, name string) error {
	if why := r.database.whyNotRestart(ctx, name); why != "" {
		return r.errLeftRunning(r.database.t.task.Name, why)
	}
	if r.Assigned().Trust == nil {
		return nil
	}
	running, err := r.Live(ctx, name)
	for _, l := range running {
		if err := r.checkImage(ctx, l.spec, l.instance, false); err != nil {
			return r.errLeftRunning(l.Task, err.Error())
		}
	}
	return err
}

func (r *Runner) errLeftRunning(task, why string) error {
	return model.Errorf(model.CodeConflict, "task %q is left running, because it would not start again: %s", task, r.mask(why))
}

// notify gives a running task a notice of a kind, unless it has that already. An empty text withdraws the notice.
func (r *Runner) notify(index int, in *instance, kind, text string) {
	r.post(event{task: -1, apply: func() {
		t := r.tasks[index]
		had := standing.Notice(t.history, kind)
		if t.running != in || had == text {
			return
		}
		message := "The task " + text
		if text == "" {
			message = "No longer true: the task " + had
		}
		t.note(task.DriverEvent(time.Now(), message, map[string]string{kind: text}))
		r.persist(r.ctx, t)
		r.report(true)
	}})
}

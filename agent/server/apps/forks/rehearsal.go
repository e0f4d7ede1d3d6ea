package forks

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/apps/releases"
	"github.com/steppe-project/steppe/agent/server/operations"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/standing"
	"github.com/steppe-project/steppe/model/verdict"
)

const (
	kindRehearsal = "rehearsal"
	// keepFailed is how long the fork of a failed rehearsal stays.
	keepFailed = time.Hour
	// clearLimit is how long a rehearsal waits for the fork of the one before it to go.
	clearLimit = 45 * time.Second
	// watchTime is how long the new code must run. The real release is watched for longer.
	watchTime = 15 * time.Second
	// look is the pace at which a rehearsal watches the state.
	look = 100 * time.Millisecond
)

func (h *Handlers) rehearse(ctx context.Context, r *msg.RehearseRequest) (*msg.ForkResponse, error) {
	want := &repos.ForkRequest{ForkAccess: r.Access}
	if err := want.Check(); err != nil {
		return nil, err
	}
	intent := r.Write.Release
	if intent == nil || intent.Namespace != r.RequestNamespace() {
		return nil, model.Errorf(model.CodeInvalid, "only the release of an app can be rehearsed, in that app's namespace")
	}
	snap, err := h.current(ctx)
	if err != nil {
		return nil, err
	}
	if first := repeated(snap, r.RequestID); first != nil {
		return first, nil
	}
	if err := checkCluster(snap, intent.Namespace); err != nil {
		return nil, err
	}
	if r.AcceptLoss && rpc.PrincipalOf(ctx).UndoableOnly() {
		return nil, model.Errorf(model.CodeDenied, "Permission denied: this token may do only what can be undone, so ask a person to accept a loss of data")
	}
	if releases.HistoryOf(snap, intent.Namespace, intent.App).Live() == nil {
		return &msg.ForkResponse{}, nil
	}
	next, err := h.Settings.NextCode(ctx, &r.Write)
	if err != nil {
		return nil, err
	}
	want.Name = repos.RehearsalName
	p, err := h.plan(ctx, snap, intent.Namespace, intent.App, want, next)
	if err != nil {
		return nil, err
	}
	p.AcceptLoss = r.AcceptLoss
	if err := h.clear(ctx, &p.Fork); err != nil {
		return nil, err
	}
	return h.start(ctx, p, kindRehearsal, r.RequestID)
}

// clear deletes the fork of an app's last rehearsal, unless that is still going on.
func (h *Handlers) clear(ctx context.Context, next *repos.Fork) error {
	namespace := repos.ForkNamespace(next.Parent, next.App, next.Name)
	last := repos.ForkOf(h.Store.Snapshot().Namespace(namespace))
	if last == nil || last.Parent != next.Parent || last.App != next.App {
		return nil
	}
	if op := h.Store.Snapshot().Operation(last.Operation); op != nil && op.Status.Active() {
		return conflict("%s is rehearsing a deploy of %s: wait for that, or end it with steppe operation cancel %.8s", op.Author, next.App, op.ID)
	}
	if err := h.expire(ctx, last, 0); err != nil {
		return err
	}
	for began := time.Now(); h.Store.Snapshot().Namespace(namespace) != nil && time.Since(began) < clearLimit; {
		if !wake.Sleep(ctx, look) {
			return ctx.Err()
		}
	}
	return nil
}

func (h *Handlers) rehearsalKind() operations.Kind {
	end := func(ctx context.Context, _ *operations.Run, p *plan) error { return h.expire(ctx, &p.Fork, 0) }
	steps := append(h.dataSteps(),
		operations.Step{Name: stepStart, Run: h.step(h.startOld)},
		operations.Step{Name: "migrate", Run: h.step(h.migrate), Limit: 2 * releases.StageLimit},
		operations.Step{Name: "old code", Run: h.step(h.askOld), Limit: 10 * time.Minute},
		operations.Step{Name: "new code", Run: h.step(h.startNew)},
		operations.Step{Name: "end", Run: operations.Decoded(end), Final: true},
	)
	return operations.Kind{Name: kindRehearsal, StartsTasks: true, Needs: msg.ForkDelete.Needs, Undo: h.undo(keepFailed), NoGoal: byRelease, Steps: steps}
}

// startOld goes on if the old code does not start, because the deploy may be what mends it.
func (h *Handlers) startOld(ctx context.Context, run *operations.Run, p *plan) error {
	failed, err := h.release(ctx, run, p, p.Old, fmt.Sprintf("fork of v%d", p.Fork.Release))
	if err != nil {
		return err
	}
	if failed != nil {
		return run.Say(ctx, "Warning: v%d does not start in the fork, so it is not tried on the new schema: %s", p.Fork.Release, failed.Failure)
	}
	p.Answers, _ = h.answers(ctx, p)
	if err := run.Save(ctx, p); err != nil {
		return err
	}
	if pages := p.unjudged(); len(pages) > 0 {
		err := run.Say(ctx, "Warning: these pages fail or are refused in the fork already, so they show nothing of the deploy: %s.",
			strings.Join(seq.Abridge(pages, 5), ", "))
		if err != nil {
			return err
		}
	}
	return run.Say(ctx, "A fork runs v%d with the data of %s.", p.Fork.Release, timeText(p.Fork.At))
}

// askOld says what the users would see between the migration and the start of the new code, and after a rollback.
func (h *Handlers) askOld(ctx context.Context, run *operations.Run, p *plan) error {
	snap, f := run.Snapshot(), &p.Fork
	if releases.HistoryOf(snap, f.Namespace, f.App).Live() == nil || len(p.New.Commands)+len(p.New.Gates) == 0 {
		return nil
	}
	now, _ := h.answers(ctx, p)
	broken := brokenPages(p.Answers, now, true)
	for _, job := range seq.Select(p.Old.Jobs, func(job *model.Job) bool { return !apps.RunsOnce(job) }) {
		for a := range run.Snapshot().AllocsByJob(f.Namespace, job.ID) {
			if verdict.Reported(a).Code == verdict.CheckFails {
				broken = append(broken, job.ID+" fails its health check")
			}
		}
	}
	asked := seq.Select(seq.SortedKeys(p.Answers), func(page string) bool { return isGood(p.Answers[page]) && !refusesHost(p.Answers[page]) })
	switch {
	case len(broken) > 0:
		return run.Say(ctx, "Warning: the old code FAILS on the new schema: %s. Users would see that until the new code runs, and after a rollback.",
			strings.Join(seq.Abridge(broken, 5), ", "))
	case len(asked) == 0:
		return run.Say(ctx, "The old code has no page that could be tried on the new schema.")
	}
	return run.Say(ctx, "The old code still answers on the new schema. Asked: %s.", strings.Join(seq.Abridge(asked, 5), ", "))
}

func (h *Handlers) startNew(ctx context.Context, run *operations.Run, p *plan) error {
	failed, err := h.release(ctx, run, p, p.New, "rehearsed code")
	if err != nil {
		return err
	}
	if failed != nil {
		return fmt.Errorf("the new code does not start: %s. %s", failed.Failure, lookAt(&p.Fork, failed.FailedAlloc))
	}
	run.Progress("watching the new code")
	if err := h.watchNew(ctx, p); err != nil {
		return err
	}
	now, _ := h.answers(ctx, p)
	if broken := brokenPages(p.Answers, now, false); len(broken) > 0 {
		return fmt.Errorf("with the new code, %s. %s", strings.Join(seq.Abridge(broken, 5), ", "), lookAt(&p.Fork, ""))
	}
	if err := run.Say(ctx, "The new code starts, passes its checks, and has not crashed in %v.", watchTime); err != nil {
		return err
	}
	return h.judgeData(ctx, run, p) // only now, because many apps migrate when they start
}

// watchNew judges the new services as the watch of a release does.
func (h *Handlers) watchNew(ctx context.Context, p *plan) error {
	for began := time.Now(); time.Since(began) < watchTime; {
		snap := h.Store.Snapshot()
		for _, wanted := range seq.Select(p.New.Jobs, func(job *model.Job) bool { return !apps.RunsOnce(job) }) {
			job := cmp.Or(snap.Job(p.Fork.Namespace, wanted.ID), wanted)
			isFresh := func(a *model.Allocation) bool { return a.JobVersion == job.Version }
			fresh := slices.Collect(seq.Filter(snap.AllocsByJob(p.Fork.Namespace, job.ID), isFresh))
			live := seq.Select(fresh, func(a *model.Allocation) bool { return !a.Terminal() })
			if f := verdict.ExceededWhileWatched(verdict.Failures(fresh, began.Add(-watchTime).UnixNano(), math.MaxInt64), len(live)); f != nil {
				return fmt.Errorf("the new code has crashed: %s. %s", standing.OfExit(f.Exit), lookAt(&p.Fork, f.Alloc.ID))
			}
		}
		if !wake.Sleep(ctx, look) {
			return ctx.Err()
		}
	}
	return nil
}

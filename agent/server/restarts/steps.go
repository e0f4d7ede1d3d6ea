package restarts

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/operations"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/verdict"
)

const (
	// nodesAtOnce bounds the calls of one batch.
	nodesAtOnce = 64
	// nodePatience is how long a node may not answer the order to restart.
	nodePatience = 30 * time.Second
)

var errNoRoom = errors.New("no node has room for a successor")

// choose records the next batch.
func (h *Handlers) choose(ctx context.Context, run *operations.Run, p *progress) error {
	if len(p.Attempts) > 0 && !p.Attempts[0].Asked {
		return nil // an earlier call has recorded it
	}
	if p.Begun > 0 && time.Since(run.Began) < p.BatchWait {
		return operations.Wait("pausing for %v between two batches", p.BatchWait)
	}
	snap := run.Snapshot()
	allocs := p.remaining(snap, run.Namespace)
	p.Attempts = nil
	batch := allocs[:min(len(allocs), p.Size)]
	if i := slices.IndexFunc(batch, (*model.Allocation).IsMember); i >= 0 { // members go one by one
		batch = batch[:i+1]
		if f := verdict.Indispensable(snap, batch[i], h.cfg.Now()); f.Code != "" {
			return p.failure(p.Begun, fmt.Errorf("%s: first bring the others back; %s", f.Cause, f.Cure))
		}
	}
	for _, a := range batch {
		p.Attempts, p.Last = append(p.Attempts, p.attemptFor(snap, a, p.methodFor(snap, a))), new(p.positionOf(a))
	}
	p.Begun += len(p.Attempts)
	return run.Save(ctx, p)
}

// restart gives the orders of the present batch.
func (h *Handlers) restart(ctx context.Context, run *operations.Run, p *progress) error {
	snap := run.Snapshot()
	var moves []fsm.AllocTransition
	var calls errgroup.Group
	calls.SetLimit(nodesAtOnce)
	for i := range p.Attempts {
		t, a := &p.Attempts[i], snap.Alloc(p.Attempts[i].AllocID)
		switch {
		case t.Asked:
		case a == nil || a.Terminal() || t.hasBegun(a):
			t.Asked = true
		case t.Method == inPlace:
			calls.Go(func() error { return h.restartInPlace(ctx, p, t, a) })
		case cannotStart(a) != "":
			calls.Go(func() error {
				return fmt.Errorf("%s is not replaced, because at its node's last check %s", describe(a), cannotStart(a))
			})
		default:
			moves = append(moves, fsm.AllocTransition{ID: a.ID, Transition: p.transitionOf(t)})
		}
	}
	err := calls.Wait()
	if err == nil {
		err = h.transition(ctx, snap, moves)
	}
	for i := range p.Attempts {
		p.Attempts[i].Asked = p.Attempts[i].Asked || err == nil
	}
	if err := run.Save(ctx, p); err != nil {
		return err
	}
	if err == nil || retry.Transient(err) && time.Since(run.Began) < nodePatience {
		return err
	}
	return p.failure(p.Begun-len(p.Attempts), err)
}

// hasBegun reports whether a former leader's order has taken effect.
func (t *attempt) hasBegun(a *model.Allocation) bool {
	switch t.Method {
	case inPlace:
		return t.Restarts.Restarted(a) > 0
	case handOver:
		return a.Migrating()
	}
	return false
}

func (h *Handlers) restartInPlace(ctx context.Context, p *progress, t *attempt, a *model.Allocation) error {
	tasks := []string{""} // all in one call, so that the node keeps their order
	if len(p.Tasks) > 0 {
		tasks = seq.SortedKeys(t.Restarts)
	}
	for _, task := range tasks {
		r := &msg.AllocRestartRequest{WriteOptions: msg.WriteOptions{Namespace: a.Namespace}, AllocID: a.ID, TaskName: task, AllTasks: p.AllTasks}
		if _, err := msg.ClientAllocRestart.Call(ctx, h.cfg.Node(a.NodeID), r); err != nil {
			return fmt.Errorf("%s: %w", describe(a), err)
		}
	}
	t.Asked = true
	return nil
}

func (p *progress) transitionOf(t *attempt) model.DesiredTransition {
	transition := model.DesiredTransition{Migrate: new(true)}
	if t.Method == handOver {
		transition.Handover = new(true)
	}
	if p.NoShutdownDelay {
		transition.NoShutdownDelay = new(true)
	}
	return transition
}

// transition commits transitions, and has the scheduler look at their jobs.
func (h *Handlers) transition(ctx context.Context, snap *state.Snapshot, transitions []fsm.AllocTransition) error {
	if len(transitions) == 0 {
		return nil
	}
	evals := map[model.NamespacedID]*model.Evaluation{}
	for _, t := range transitions {
		a := snap.Alloc(t.ID)
		key := model.NamespacedID{Namespace: a.Namespace, ID: a.JobID}
		id := proposal.ID("restart", key.Namespace, key.ID, strconv.FormatUint(snap.Index(), 10))
		evals[key] = proposal.Eval(id, model.TriggerAllocStop, key, cmp.Or(snap.Job(key.Namespace, key.ID), a.Job), h.cfg.Now())
	}
	writer := proposal.Writer{Store: h.cfg.Store, Proposer: h.cfg.Host}
	_, err := writer.Propose(ctx, "", &fsm.TransitionAllocs{Transitions: transitions, Evals: proposal.InJobOrder(evals)})
	return err
}

// await waits until the present batch is back.
func (h *Handlers) await(ctx context.Context, run *operations.Run, p *progress) error {
	w := &watch{run: run, snap: run.Snapshot(), now: h.cfg.Now(), waited: time.Since(run.Began)}
	var waiting, failure error
	var back []string
	var cramped []*attempt
	for i := range p.Attempts {
		t := &p.Attempts[i]
		switch a, err := w.outcome(t); {
		case err == nil:
			back = append(back, describe(a))
		case errors.Is(err, errNoRoom):
			cramped = append(cramped, t)
		case retry.Transient(err):
			waiting = err
		default:
			failure = err
		}
	}
	switch {
	case failure != nil:
		return p.failure(p.Begun-len(p.Attempts)+len(back), failure)
	case waiting != nil:
		return waiting
	case len(cramped) > 0:
		return h.stopFirst(ctx, run, p, cramped[0])
	}
	if err := run.AwaitNodes(ctx); err != nil { // the next batch must not stop before connections lead to this one
		return err
	}
	var news []string
	if len(back) > 0 {
		news = append(news, "Restarted: "+strings.Join(seq.Abridge(back, 5), ", "))
	}
	if len(p.remaining(w.snap, run.Namespace)) > 0 {
		run.Continue(stepChoose)
	} else if p.Begun < p.Total {
		news = append(news, fmt.Sprintf("%d of %d had ended or were replaced before they were due.", p.Total-p.Begun, p.Total))
	}
	return run.SayAll(ctx, news...)
}

// stopFirst changes the method of an instance beside which no successor fits. It takes one at a time, so that the others serve.
func (h *Handlers) stopFirst(ctx context.Context, run *operations.Run, p *progress, t *attempt) error {
	snap := run.Snapshot()
	a := snap.Alloc(t.AllocID)
	if err := run.Say(ctx, "No successor fits beside %s, so it stops first.", describe(a)); err != nil {
		return err
	}
	if err := h.callOff(ctx, snap, []attempt{*t}); err != nil {
		return err
	}
	*t = p.attemptFor(snap, a, p.stopFirst())
	run.Continue(stepRestart)
	return run.Save(ctx, p)
}

func (h *Handlers) undo(ctx context.Context, run *operations.Run, p *progress) error {
	return h.callOff(ctx, run.Snapshot(), p.Attempts)
}

// callOff lets the instances stay that still wait for a successor. The scheduler then stops that.
func (h *Handlers) callOff(ctx context.Context, snap *state.Snapshot, attempts []attempt) error {
	var stays []fsm.AllocTransition
	for _, t := range attempts {
		if a := snap.Alloc(t.AllocID); a != nil && !a.Terminal() && a.HandingOver() {
			stays = append(stays, fsm.AllocTransition{ID: a.ID, Transition: model.DesiredTransition{Migrate: new(false)}})
		}
	}
	return h.transition(ctx, snap, stays)
}

// failure ends the operation. The cause comes last, because it may end with a task's output, which not every reader may see.
func (p *progress) failure(restarted int, cause error) error {
	return fmt.Errorf("%d of %d are restarted, %d were left alone. %s", restarted, p.Total, max(0, p.Total-p.Begun), cause.Error())
}

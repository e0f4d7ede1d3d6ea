package prepull

import (
	"context"
	"fmt"
	"strconv"

	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sched/reconcile"
)

// noteMove starts the pull for which an allocation's move waits, and cancels one that is no longer awaited.
func (p *Puller) noteMove(ctx context.Context, id string, a *model.Allocation) {
	cancel, known := p.pulls[id]
	switch awaited := a.AwaitedPull() != nil; {
	case known && !awaited:
		cancel()
		delete(p.pulls, id)
	case !known && awaited:
		ctx, p.pulls[id] = context.WithCancel(ctx)
		p.wg.Go(func() { p.serveMove(ctx, id) })
	}
}

// serveMove pulls an allocation's images on its destination, retrying until its move no longer waits for them.
func (p *Puller) serveMove(ctx context.Context, id string) {
	for {
		a := p.cfg.Store.Snapshot().Alloc(id)
		awaited := a.AwaitedPull()
		if awaited == nil {
			return
		}
		result := p.pullForMove(ctx, a, awaited.NodeID)
		if ctx.Err() != nil {
			return
		}
		if result != *awaited {
			if _, err := p.cfg.Proposer.Propose(ctx, proposal.Of(p.record(a, result))); err != nil && ctx.Err() == nil {
				p.cfg.Logger.Warn("cannot record the pull of a moving instance's image", "alloc", id, "error", err)
			}
		}
		if !wake.Sleep(ctx, retryPause) {
			return
		}
	}
}

func (p *Puller) pullForMove(ctx context.Context, a *model.Allocation, nodeID string) model.MovePull {
	for _, t := range reconcile.PulledTasks(a.Job.Group(a.TaskGroup)) {
		if err := p.PullOn(ctx, nodeID, a, t); err != nil {
			return model.MovePull{NodeID: nodeID, Error: fmt.Sprintf("%.*s", maxError, err)}
		}
	}
	return model.MovePull{NodeID: nodeID, Done: true}
}

// record returns the command that stores the result of a pull, and after a success has the scheduler make the move.
func (p *Puller) record(a *model.Allocation, result model.MovePull) *fsm.TransitionAllocs {
	c := &fsm.TransitionAllocs{Transitions: []fsm.AllocTransition{{ID: a.ID, Transition: model.DesiredTransition{Pull: &result}}}}
	if result.Done {
		snap := p.cfg.Store.Snapshot()
		id := proposal.ID("pull", a.ID, strconv.FormatUint(snap.Index(), 10))
		of := model.NamespacedID{Namespace: a.Namespace, ID: a.JobID}
		c.Evals = append(c.Evals, proposal.Eval(id, a.MoveTrigger(), of, snap.Job(a.Namespace, a.JobID), p.cfg.Now()))
	}
	return c
}

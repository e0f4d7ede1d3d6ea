// Package turns limits how many instances of a group restart at once for a changed template.
//
// The leader's permission to restart is called a turn. A node opens a stream to ask for one, and holds it until it
// closes the stream.
//
// Contract and invariants:
//
//   - At most max_parallel instances of a group hold a turn, or have applied changed variables and are not yet
//     healthy with them (see trials).
//   - Queues exist in the leader's memory only. After an election, nodes claim the turns that they held.
//   - An instance that fails with changed variables stops their rollout. Restarts for changed services go on.
//   - A database's new password reaches all instances at once, of its apps and of a pair.
//
// Example:
//
//	handlers := turns.New(store, host.Leadership)
//	handlers.Register(srv)
//	handlers.BeginTerm(term) // when this server is elected
package turns

import (
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/steppe-project/steppe/agent/consensus"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/security/identity"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/operation"
)

// claimTime is how long a new leader waits for nodes to reclaim the restart permissions that they hold, before it
// grants new ones.
const claimTime = 2 * time.Second

var errDeposed = model.Errorf(model.CodeUnavailable, "the leader has changed")

// Handlers answers the calls of this package.
type Handlers struct {
	store      *state.Store
	leadership func() consensus.Leadership
	leader     rpc.Caller
	queues     queues
}

// New makes the handlers.
func New(store *state.Store, leadership func() consensus.Leadership) *Handlers {
	return &Handlers{store: store, leadership: leadership, queues: queues{snapshot: store.Snapshot, groups: map[group]*queue{}}}
}

// Register adds the handlers to srv.
func (h *Handlers) Register(srv *rpc.Server) {
	h.leader = srv.Caller()
	rpc.HandleStream(srv, msg.RestartTurn, h.relayTurn)
	rpc.HandleStream(srv, msg.LeaderTurn, h.restartTurn)
}

// BeginTerm starts the period in which nodes can reclaim the restart permissions that an earlier leader granted.
func (h *Handlers) BeginTerm(term uint64) { h.queues.begin(term, h.store.Snapshot().Index()) }

// relayTurn passes a node's request on to the leader. The stream ends when the leader changes.
func (h *Handlers) relayTurn(ctx context.Context, node *rpc.Stream[msg.Empty, msg.RestartTurnRequest]) error {
	r, err := node.Recv()
	if err != nil {
		return err
	}
	lead := h.leadership()
	g, ctx := errgroup.WithContext(ctx)
	g.Go(func() error {
		select {
		case <-lead.Changed:
		case <-ctx.Done():
		}
		return errDeposed
	})
	g.Go(func() error {
		leader, err := msg.LeaderTurn.Open(ctx, h.leader)
		if err != nil {
			return err
		}
		defer leader.Close()
		_ = leader.Send(r) // if this fails, Recv returns the reason
		for err == nil {
			if _, err = leader.Recv(); err == nil {
				err = node.Send(&msg.Empty{})
			}
		}
		return err
	})
	return g.Wait()
}

// isLockedOut reports whether an operation on a job's database has written a new URL for it. The earlier password no longer works,
// so no instance would gain by waiting.
func isLockedOut(snap *state.Snapshot, job *model.Job) bool {
	for op := range snap.OperationsIn(job.Namespace) {
		holds := func(database string) bool { return slices.Contains(op.Holds, operation.HoldJob(database)) }
		if !op.Status.Active() || !slices.ContainsFunc(apps.DatabasesOf(job), holds) {
			continue
		}
		for _, u := range apps.Units(job) {
			if urls := snap.Variable(job.Namespace, u.SecretsPath(true)); urls != nil && urls.ModifyIndex > op.CreateIndex {
				return true
			}
		}
	}
	return false
}

// restartTurn runs on the leader. It sends one message when the allocation may restart.
func (h *Handlers) restartTurn(ctx context.Context, st *rpc.Stream[msg.Empty, msg.RestartTurnRequest]) error {
	r, err := st.Recv()
	if err != nil {
		return err
	}
	lead := h.leadership()
	if !lead.Self {
		return errDeposed
	}
	a, err := h.holder(r)
	if err != nil {
		return err
	}
	changes := h.store.Watch(state.TopicJobAllocs(a.Namespace, a.JobID), state.TopicKey(state.TableNodes, r.NodeID))
	defer changes.Close()
	g := group{a.Namespace, a.JobID, a.TaskGroup}
	limit := 1
	if u := a.Job.Group(a.TaskGroup).Update; u != nil {
		limit = u.MaxParallel
	}
	snap := h.store.Snapshot()
	if r.Change && (isLockedOut(snap, a.Job) || apps.Replicated(a.Job)) { // a replica that went first could never log in to its primary
		limit = 0
	}
	var delay time.Duration
	if began, index := h.queues.begin(lead.Term, snap.Index()); a.Job.CreateIndex <= index {
		delay = claimTime - time.Since(began)
	}
	if r.Change && limit > 0 {
		delay = max(delay, headStart(snap, a))
	}
	if !r.Held && delay > 0 && !wake.Sleep(ctx, delay) {
		return ctx.Err()
	}
	t := h.queues.join(g, r, limit)
	defer h.queues.leave(g, t)
	_, err = h.holder(r) // the allocation may have ended before the watch began
	for granted := t.granted; err == nil; {
		select {
		case <-granted:
			granted = nil
			// Do not grant the restart if leadership has changed: the permission became free only because the election
			// disconnected the nodes that held it.
			if h.leadership().Changed != lead.Changed {
				return errDeposed
			}
			err = st.Send(&msg.Empty{})
		case <-changes.C():
			h.queues.review(g)
			_, err = h.holder(r)
		case <-lead.Changed:
			err = errDeposed
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	return err
}

// holder returns the allocation if it may still hold a restart permission. It checks the node's status because the
// stream of an unreachable node can stay open for a long time.
func (h *Handlers) holder(r *msg.RestartTurnRequest) (*model.Allocation, error) {
	snap := h.store.Snapshot()
	a, err := identity.LiveAlloc(snap, r.NodeProof, r.AllocID)
	if err == nil && snap.Node(r.NodeID).Status != model.NodeStatusReady {
		return nil, model.Errorf(model.CodeUnavailable, "node %s is not ready", r.NodeID)
	}
	return a, err
}

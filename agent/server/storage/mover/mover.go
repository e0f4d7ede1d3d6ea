// Package mover moves host volumes between nodes, and maintains their standbys: regularly refreshed copies on another node, for
// failover. The leader runs it.
//
//	copy while the job runs ─► close the volumes, suspend the tasks ─► copy the rest ─► activate ─► one log entry
//	        ▲                                                                              │         changes the node
//	        └──────────────── any failure: open the volumes, resume the tasks ◄────────────┘
//
// Keeping a standby repeats the first step indefinitely. Promoting it performs the last two steps.
//
// Invariants:
//
//   - Only that log entry gives a volume to another node, and only if its tasks have been suspended since before
//     the last pass began. So no write is lost, whichever agent dies when.
//   - A promotion that loses writes needs the operator's word, or a fence that has run out.
//   - The state has all that a new leader needs. It repeats the step that was under way.
//   - Volumes that an instance needs together move together, and have their standbys on one node and of one instant.
//   - A cluster without host volumes runs nothing but one waiting goroutine.
//
// Example:
//
//	m := mover.New(mover.Config{Store: store, Proposer: host, Node: srv.ReadyNode, ...})
//	m.Register(srv)
//	loop.RunTasks(term, state, log, m.LeaderTask())
package mover

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/agent/server/schedule/fleet"
	"github.com/steppe-project/steppe/agent/server/storage/restores"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/keylock"
	"github.com/steppe-project/steppe/model"
)

const (
	// wholeAtOnce limits how many full volume copies of one namespace are relayed through the leader at a time. Refreshes of
	// standby copies have a separate limit, so that they never wait for a full copy.
	wholeAtOnce    = 4
	renewalsAtOnce = 16
	// maxProblem bounds the text of an error in the state.
	maxProblem = 600
)

// Config is what a Mover needs. All fields are required.
type Config struct {
	Region   string
	Store    *state.Store
	Proposer loop.Host
	// Node returns a caller for a node.
	Node func(id string) rpc.Caller
	// Basis returns the current state with the scheduler's index.
	Basis func(context.Context) (*fleet.Basis, error)
	// Restores begins promotions.
	Restores *restores.Starter
	// Pull has a node pull the image of an allocation's task.
	Pull   func(ctx context.Context, nodeID string, a *model.Allocation, t *model.Task) error
	Now    func() time.Time
	Logger *slog.Logger
}

// Mover answers the package's RPC methods, and does the leader's work.
type Mover struct {
	// stopping is held from the check that a move may stop its instances until it has.
	stopping sync.Mutex

	cfg             Config
	writer          proposal.Writer
	tasks           tasks
	whole, renewals *keylock.Pool // concurrency limits; one namespace may use at most half
}

// New makes a Mover.
func New(cfg Config) *Mover {
	return &Mover{
		cfg: cfg, writer: proposal.Writer{Store: cfg.Store, Proposer: cfg.Proposer}, tasks: newTasks(),
		whole: keylock.NewPool(2 * wholeAtOnce), renewals: keylock.NewPool(2 * renewalsAtOnce),
	}
}

// Register adds the handlers to srv.
func (m *Mover) Register(srv *rpc.Server) {
	rpc.Handle(srv, msg.VolumeMove, m.handleMove)
	rpc.Handle(srv, msg.VolumePromote, m.handlePromote)
}

func (m *Mover) propose(ctx context.Context, body fsm.Body) (uint64, error) {
	out, err := m.writer.Propose(ctx, "", body)
	return out.Index, err
}

// requested returns the volume that a request names, in a state that has every acknowledged write.
func (m *Mover) requested(ctx context.Context, namespace, id string) (*state.Snapshot, *model.HostVolume, error) {
	if _, err := m.cfg.Proposer.ReadIndex(ctx); err != nil {
		return nil, nil, err
	}
	snap := m.cfg.Store.Snapshot()
	v := snap.Volume(id)
	switch {
	case v == nil || v.Namespace != namespace:
		return nil, nil, model.Errorf(model.CodeNotFound, "volume not found")
	case snap.SchedulerConfig().RestoreHold:
		return nil, nil, model.Errorf(model.CodeConflict, "%s", snap.HoldText())
	}
	return snap, v, nil
}

// acquire takes a concurrency slot for the namespace of a set of volumes.
func acquire(ctx context.Context, places *keylock.Pool, set []*model.HostVolume) (release func(), err error) {
	release, err = places.Acquire(ctx, set[0].Namespace)
	return release, cause(ctx, err)
}

// cause returns why ctx has ended if that explains err, and otherwise err.
func cause(ctx context.Context, err error) error {
	if err != nil && ctx.Err() != nil && !errors.Is(context.Cause(ctx), context.Canceled) {
		return context.Cause(ctx)
	}
	return err
}

func problem(err error) string { return fmt.Sprintf("%.*s", maxProblem, err) }

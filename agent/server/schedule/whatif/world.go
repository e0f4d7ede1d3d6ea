package whatif

import (
	"context"
	"time"

	"github.com/steppe-project/steppe/agent/server/schedule/fleet"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sched"
)

// World is a private, writable copy of the state for dry runs, with its own state machine and clock. Admission handlers use it
// as their Proposer, so nothing reaches the Raft log or the live state. A World belongs to one goroutine. Its clock moves only
// when Set is called.
type World struct {
	// Store holds the private copy of the state.
	Store *state.Store

	now     time.Time
	machine *fsm.FSM
	view    *fleet.View
	leave   func()
}

// newWorld returns a private, writable copy of store as of basis's snapshot, with its clock set to now.
func newWorld(store *state.Store, basis *fleet.Basis, now time.Time) *World {
	fork := store.Fork(basis.Snapshot)
	return &World{Store: fork, now: now, machine: fsm.NewAt(fork, fork.MaxLevel()), view: fleet.NewOn(fork, basis)}
}

// Close releases the World's resources.
func (w *World) Close() {
	w.view.Close()
	w.leave()
}

// Now returns the simulated time.
func (w *World) Now() time.Time { return w.now }

// Set sets the world's clock; it does not go back.
func (w *World) Set(now time.Time) {
	if now.After(w.now) {
		w.now = now
	}
}

// Basis returns the current simulated state together with the scheduler's index of nodes.
func (w *World) Basis(ctx context.Context) (*fleet.Basis, error) { return w.view.At(ctx, 0) }

// ReadIndex returns the newest index of this private copy of the state. It is always current, because nobody else writes to the copy.
func (w *World) ReadIndex(context.Context) (uint64, error) { return w.Store.Snapshot().Index(), nil }

// Propose applies the commands as one entry.
func (w *World) Propose(ctx context.Context, cmds ...fsm.Command) ([]fsm.Outcome, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	return w.machine.Apply(fsm.Entry{
		Index: w.Store.Snapshot().Index() + 1, Term: 1, Time: w.now.UnixNano(), Commands: cmds,
	}), nil
}

// Decide runs the scheduler on an evaluation, and returns the annotated plan without applying it.
func (w *World) Decide(ctx context.Context, evalID string) (*model.Plan, error) {
	basis, err := w.view.At(ctx, 0)
	if err != nil {
		return nil, err
	}
	eval := basis.Snapshot.Eval(evalID)
	if eval == nil {
		return nil, model.Errorf(model.CodeInternal, "evaluation %s not found", evalID)
	}
	annotated := *eval
	annotated.AnnotatePlan = true
	return sched.Process(basis, &annotated, basis.Env(eval, w.now)).Plan, nil
}

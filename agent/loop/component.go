package loop

import (
	"context"
	"time"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
)

// Component is a control loop written as a pure state machine, with no goroutines, clock, randomness or I/O. The
// Runner, or the simulator, calls its methods one at a time: first Reset, then Observe and Step any number of
// times.
type Component interface {
	// Name is for logs and metrics: short, lower case.
	Name() string
	// Reads lists the tables whose changes the component observes. It must always return the same list.
	Reads() []state.Table
	// Reset discards all state and starts from snap. It is called when leadership begins, and again if the
	// component fell behind the change feed.
	Reset(snap *state.Snapshot)
	// Observe takes committed changes in commit order, without gaps since Reset.
	Observe(changes []state.Change)
	// Step decides which commands to propose. snap includes everything observed so far, and all of the component's
	// earlier commands that were applied have been observed. cmds are proposed together; the component must not
	// assume that they succeed, but derive them again from what it observes. wake is when to step again even
	// without changes; zero means never.
	Step(now time.Time, snap *state.Snapshot) (cmds []fsm.Command, wake time.Time)
}

// Refused is implemented by components that want to know which of their commands were refused by the state machine,
// so that they do not propose them again at once.
type Refused interface {
	// Refused is called after a proposal of which at least one outcome has an
	// error, before the next Observe. cmds and outcomes correspond.
	Refused(now time.Time, cmds []fsm.Command, outcomes []fsm.Outcome)
}

// Source is where snapshots and changes come from; *state.Store is one.
type Source interface {
	// Snapshot returns the newest state.
	Snapshot() *state.Snapshot
	// Subscribe returns a snapshot and the feed of all changes to the tables
	// after it.
	Subscribe(tables ...state.Table) (*state.Snapshot, *state.Subscription)
}

// Host is the replicated log, for those who also wait for its committed writes.
type Host interface {
	Proposer
	ReadIndex(ctx context.Context) (uint64, error)
}

// Proposer is the part of consensus.Proposer the Runner needs.
type Proposer interface {
	Propose(ctx context.Context, cmds ...fsm.Command) ([]fsm.Outcome, error)
}

// Clock tells the time that components see.
type Clock interface{ Now() time.Time }

// OnHold is implemented by control loops that keep running while scheduling is paused after a snapshot restore. All others
// wait. Such a loop must list state.TableConfig in Reads, and is reset when the pause ends.
type OnHold interface{ RunsOnHold() }

// Woken is implemented by control loops that have an input besides the state. Their Step is also called whenever the channel receives a value.
type Woken interface{ Woken() <-chan struct{} }

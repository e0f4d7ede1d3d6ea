package control

import (
	"time"

	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
)

// maxExpiries limits how many locks are expired in one Step.
const maxExpiries = 256

// Locks expires the locks of variables. A TTL or delay is counted from when this leader first sees the lock's current state.
// That is after the holder sent its request, so the holder always considers the lock expired before the leader does. A new
// leader restarts the timers. Locks needs a clock that does not jump.
type Locks struct{ due map[model.HeldLock]time.Time }

// NewLocks makes the component.
func NewLocks() *Locks { return &Locks{} }

// Name implements loop.Component.
func (l *Locks) Name() string { return "locks" }

// Reads implements loop.Component.
func (l *Locks) Reads() []state.Table { return []state.Table{state.TableLocks, state.TableConfig} }

// RunsOnHold implements loop.OnHold. Locks must keep expiring while scheduling is paused after a snapshot restore, because the
// restored locks have no holders left to release them.
func (l *Locks) RunsOnHold() {}

// Reset implements loop.Component.
func (l *Locks) Reset(*state.Snapshot) { l.due = nil }

// Observe implements loop.Component.
func (l *Locks) Observe([]state.Change) {}

// Step implements loop.Component.
func (l *Locks) Step(now time.Time, snap *state.Snapshot) (cmds []fsm.Command, wake time.Time) {
	due := make(map[model.HeldLock]time.Time, len(l.due))
	for lock := range snap.Locks() {
		at, known := l.due[*lock]
		switch {
		case known:
		case lock.Expired:
			at = now.Add(lock.Delay)
		default:
			at = now.Add(lock.TTL)
		}
		due[*lock] = at
		if !at.After(now) && len(cmds) < maxExpiries {
			cmds = append(cmds, proposal.Of(&fsm.ExpireLock{Namespace: lock.Namespace, Path: lock.Path, ModifyIndex: lock.ModifyIndex}))
		} else if wake.IsZero() || at.Before(wake) {
			wake = at
		}
	}
	l.due = due
	return cmds, wake
}

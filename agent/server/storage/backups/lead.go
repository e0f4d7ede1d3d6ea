package backups

import (
	"context"
	"time"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model/backup"
)

// longestSleep bounds the wait for a due time, because the cluster's clock can jump.
const longestSleep = time.Minute

// step does what is due, and returns when it wants to be called again: 0 for only after a change.
type step func(ctx context.Context, snap *state.Snapshot, c *backup.Config) (again time.Duration, err error)

// Lead saves, verifies and restores until ctx ends, which it must do with the leader's term.
func (h *Handlers) Lead(ctx context.Context) {
	r := newRestorer(h)
	defer r.running.Wait()
	restoring := h.task(r.step, r.wake, "cannot go on with the restore of volumes")
	restoring.Tables = append(restoring.Tables, state.TableBackupVolumes)
	loop.RunTasks(ctx, h.cfg.Store, h.cfg.Logger, restoring,
		h.task(h.saveIfDue, make(chan struct{}, 1), "cannot record the outcome of a backup"),
		h.task(h.verifyIfDue, make(chan struct{}, 1), "cannot record the outcome of a verification of backups"))
}

func (h *Handlers) task(do step, wakeUp chan struct{}, failure string) loop.Task {
	var timer *time.Timer
	run := func(ctx context.Context) error {
		if timer != nil {
			timer.Stop()
		}
		if h.cfg.Store.Snapshot().BackupConfig() == nil {
			return nil
		}
		snap, c, err := h.configured(ctx)
		if err != nil {
			return err
		}
		again, err := do(ctx, snap, c)
		if again > 0 && ctx.Err() == nil {
			timer = time.AfterFunc(min(again, longestSleep), func() { wake.Signal(wakeUp) })
		}
		return err
	}
	return loop.Task{Run: run, Tables: []state.Table{state.TableBackupConfig, state.TableConfig}, Wake: wakeUp, Failure: failure}
}

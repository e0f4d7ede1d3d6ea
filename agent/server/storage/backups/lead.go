package backups

import (
	"cmp"
	"context"
	"time"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/backup"
)

// longestSleep bounds the wait for a due time, because the cluster's clock can jump.
const longestSleep = time.Minute

// step performs the work that is due, and returns the delay until its next call, or 0 to wait for a state change.
type step func(ctx context.Context, snap *state.Snapshot, c *backup.Config) (again time.Duration, err error)

// LeaderTasks returns the tasks that restore, save, verify and follow backups during one term of leadership.
func (h *Handlers) LeaderTasks() []loop.Task {
	r := newRestorer(h)
	restoring := h.taskIf(hasRestores, r.step, "cannot go on with the restore of volumes")
	restoring.Tables = append(restoring.Tables, state.TableBackupVolumes)
	restoring.Wake = r.wake
	restoring.Close = r.running.Wait
	saving := h.task(h.saveIfDue, "cannot record the outcome of a backup")
	saving.Tables = append(saving.Tables, state.TableReleases, state.TableRotation)
	adopting := h.task(h.adoptLogs, "cannot list the logs of databases in the backups")
	adopting.Tables = append(adopting.Tables, state.TableBackupVolumes)
	return []loop.Task{
		adopting,
		h.shippingTask(),
		restoring,
		saving,
		h.releaseTask(),
		h.dailyTask(),
		h.task(h.verifyIfDue, "cannot record the outcome of a verification of backups"),
		h.task(h.follower(), "cannot record the state of the standby cluster"),
		h.ownerTask(),
	}
}

// task returns a task that runs once backups are set up.
func (h *Handlers) task(do step, failure string) loop.Task {
	return h.taskIf(func(snap *state.Snapshot) bool { return snap.BackupConfig() != nil }, do, failure)
}

// hasRestores reports whether the restorer may have work. Local copies are restored without a configuration.
func hasRestores(snap *state.Snapshot) bool {
	return snap.BackupConfig() != nil || seq.Any(snap.BackupVolumes(), func(v *backup.Volume) bool { return v.Restore != nil })
}

// taskIf returns a task that runs if it is needed. Its step gets an empty configuration if there is none.
func (h *Handlers) taskIf(needed func(*state.Snapshot) bool, do step, failure string) loop.Task {
	var next time.Time
	run := func(ctx context.Context) error {
		next = time.Time{}
		if !needed(h.cfg.Store.Snapshot()) {
			return nil
		}
		snap, err := h.current(ctx)
		if err != nil {
			return err
		}
		again, err := do(ctx, snap, cmp.Or(snap.BackupConfig(), &backup.Config{}))
		if again > 0 {
			next = time.Now().Add(min(again, longestSleep))
		}
		return err
	}
	return loop.Task{Run: run, Tables: []state.Table{state.TableBackupConfig, state.TableConfig}, Due: func() time.Time { return next }, Failure: failure}
}

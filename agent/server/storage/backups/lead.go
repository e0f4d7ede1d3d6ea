package backups

import (
	"context"
	"time"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model/backup"
)

// longestSleep bounds the wait for a due time, because the cluster's clock can jump.
const longestSleep = time.Minute

// step performs the work that is due, and returns the delay until its next call, or 0 to wait for a state change.
type step func(ctx context.Context, snap *state.Snapshot, c *backup.Config) (again time.Duration, err error)

// LeaderTasks returns the tasks that restore, save, verify and follow backups during one term of leadership.
func (h *Handlers) LeaderTasks() []loop.Task {
	r := newRestorer(h)
	restoring := h.task(r.step, "cannot go on with the restore of volumes")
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
		h.task(h.verifyIfDue, "cannot record the outcome of a verification of backups"),
		h.task(h.follower(), "cannot record the state of the standby cluster"),
		h.ownerTask(),
	}
}

func (h *Handlers) task(do step, failure string) loop.Task {
	var next time.Time
	run := func(ctx context.Context) error {
		next = time.Time{}
		if h.cfg.Store.Snapshot().BackupConfig() == nil {
			return nil
		}
		snap, c, err := h.configured(ctx)
		if err != nil {
			return err
		}
		again, err := do(ctx, snap, c)
		if again > 0 {
			next = time.Now().Add(min(again, longestSleep))
		}
		return err
	}
	return loop.Task{Run: run, Tables: []state.Table{state.TableBackupConfig, state.TableConfig}, Due: func() time.Time { return next }, Failure: failure}
}

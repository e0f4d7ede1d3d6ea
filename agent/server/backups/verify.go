package backups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	engine "github.com/steppe-project/steppe/drivers/storage/backup"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model/backup"
)

// verifyIfDue verifies when that is asked for or scheduled, and again after the address could not be read.
func (h *Handlers) verifyIfDue(ctx context.Context, snap *state.Snapshot, c *backup.Config) (time.Duration, error) {
	last, started := c.Verifying, h.cfg.Now()
	if last.Requested <= last.Served {
		// Another cluster that prunes the address would make whole backups look damaged.
		if last.Next == 0 || c.Settings.Disabled || c.Displaced || snap.SchedulerConfig().RestoreHold {
			return 0, nil
		}
		if wait := time.Duration(last.Next - started.UnixNano()); wait > 0 {
			return wait, nil
		}
	}
	h.verifying.Store(true)
	defer h.verifying.Store(false)
	damage, fault := h.verify(ctx, c)
	if ctx.Err() != nil {
		return 0, nil
	}
	finished := fault == nil || errors.Is(fault, engine.ErrDamaged)
	if finished {
		if err := h.recordDamage(ctx, c, damage); err != nil {
			return 0, err
		}
	}
	_, err := h.update(ctx, c, func(next *backup.Config) {
		conclude(&next.Verifying, last, started, h.cfg.Now(), len(damage), fault)
		scheduleVerification(next, h.cfg.Now())
		if !finished && next.Verifying.Next != 0 {
			next.Verifying.Next = min(next.Verifying.Next, retryAt(next.Verifying))
		}
	})
	return 0, err
}

// verify reads all data of the newest backup of the state and of each volume, and checks that the older ones have all
// of their objects. It returns the damage by volume ID. Other damage is an error that matches engine.ErrDamaged.
func (h *Handlers) verify(ctx context.Context, c *backup.Config) (map[string]string, error) {
	h.reading.RLock()
	defer h.reading.RUnlock()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s, err := h.openToRead(ctx, c)
	if err != nil {
		return nil, err
	}
	listed := slices.Collect(h.cfg.Store.Snapshot().BackupRuns())
	runs, found := s.Runs(ctx)
	if found != nil && !errors.Is(found, engine.ErrDamaged) {
		return nil, found
	}
	if n := len(listed); n > 0 && found == nil && (len(runs) == 0 || runs[len(runs)-1].Started < listed[n-1].Started) {
		found = fmt.Errorf("the backup of %s is %w: its record is missing", day(listed[n-1].Started), engine.ErrDamaged)
	}
	backups := backupsOf(runs)
	switch err := verifyRepository(ctx, s, engine.StateRepository, backups); {
	case errors.Is(err, engine.ErrDamaged):
		found = cmp.Or(found, fmt.Errorf("the cluster's state: %w", err))
	case err != nil:
		return nil, err
	}
	damage := map[string]string{}
	for v := range h.cfg.Store.Snapshot().BackupVolumes() {
		mark := &backup.Progress{Doing: "verifying"}
		h.progress.LoadOrStore(v.ID, mark)
		err := verifyRepository(ctx, s, engine.VolumeRepository(v.ID), backups)
		h.progress.CompareAndDelete(v.ID, mark)
		if errors.Is(err, engine.ErrDamaged) {
			damage[v.ID] = problem(err)
		} else if err != nil {
			return nil, err
		}
	}
	return damage, found
}

// verifyRepository returns the fault of the newest backup that has one.
func verifyRepository(ctx context.Context, s *site, name string, backups map[string][]string) error {
	for i, id := range slices.Backward(backups[name]) {
		if err := s.Repository(name).Verify(ctx, id, i == len(backups[name])-1); err != nil {
			at, _ := engine.TimeOf(id)
			return fmt.Errorf("the backup of %s: %w", day(at.UnixNano()), err)
		}
	}
	return nil
}

func (h *Handlers) recordDamage(ctx context.Context, c *backup.Config, damage map[string]string) error {
	h.writing.Lock()
	defer h.writing.Unlock()
	snap, err := h.current(ctx)
	if err != nil {
		return err
	}
	var changed []backup.Volume
	for v := range snap.BackupVolumes() {
		if next := *v; next.Damage != damage[v.ID] {
			next.Damage = damage[v.ID]
			changed = append(changed, next)
		}
	}
	return h.putVolumes(ctx, c, changed)
}

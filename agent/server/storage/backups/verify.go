package backups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	engine "github.com/steppe-project/steppe/drivers/storage/backup"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model/backup"
)

// verifyIfDue verifies the backups if a verification was requested or is scheduled, or if the last one could not read the backup destination.
func (h *Handlers) verifyIfDue(ctx context.Context, snap *state.Snapshot, c *backup.Config) (time.Duration, error) {
	last, started := c.Verifying, h.cfg.Now()
	if last.Requested <= last.Served {
		// If another cluster is pruning the destination, intact backups would look damaged.
		if last.Next == 0 || c.Settings.Disabled || c.Displaced || snap.SchedulerConfig().RestoreHold {
			return 0, nil
		}
		if wait := time.Duration(last.Next - started.UnixNano()); wait > 0 {
			return wait, nil
		}
	}
	h.verifying.Store(true)
	defer h.verifying.Store(false)
	found := &findings{newest: map[string]string{}, damaged: map[backupName]bool{}}
	fault := h.verify(ctx, c, found)
	if ctx.Err() != nil {
		return 0, nil
	}
	finished := fault == nil || errors.Is(fault, engine.ErrDamaged)
	if finished {
		if err := h.recordDamage(ctx, c, found); err != nil {
			return 0, err
		}
	}
	if len(found.damaged) > 0 {
		h.cfg.Logger.Warn("backups are damaged: see steppe backup status", "count", len(found.damaged))
	}
	_, err := h.update(ctx, c, func(next *backup.Config) {
		conclude(&next.Verifying, last, started, h.cfg.Now(), len(found.newest), fault)
		scheduleVerification(next, h.cfg.Now())
		if !finished && next.Verifying.Next != 0 {
			next.Verifying.Next = min(next.Verifying.Next, retryAt(next.Verifying))
		}
	})
	return 0, err
}

// findings holds the results of one verification. Only damage that a new backup can fix counts as a failure: older backups
// cannot be repaired, so their alert would fire for months.
type findings struct {
	// newest describes the damage found in the newest backup of each volume that backups include, by volume ID.
	newest  map[string]string
	damaged map[backupName]bool
	runs    []*engine.Run
}

type backupName struct{ repository, id string }

// verify reads all data of the newest backup of the state and of each volume, and checks that the older ones have all
// of their objects. Damage of a run's record or of the newest state is an error that matches engine.ErrDamaged.
func (h *Handlers) verify(ctx context.Context, c *backup.Config, found *findings) error {
	h.reading.RLock()
	defer h.reading.RUnlock()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s, err := h.openToRead(ctx, c)
	if err != nil {
		return err
	}
	listed := slices.Collect(h.cfg.Store.Snapshot().BackupRuns())
	runs, damage := s.Runs(ctx)
	if damage != nil && !errors.Is(damage, engine.ErrDamaged) {
		return damage
	}
	if n := len(listed); n > 0 && damage == nil && (len(runs) == 0 || runs[len(runs)-1].Started < listed[n-1].Started) {
		damage = fmt.Errorf("the backup of %s is %w: its record is missing", day(listed[n-1].Started), engine.ErrDamaged)
	}
	found.runs = runs
	backups := backupsOf(runs)
	switch err := found.check(ctx, s, engine.StateRepository, backups); {
	case errors.Is(err, engine.ErrDamaged):
		damage = cmp.Or(damage, fmt.Errorf("the cluster's state: %w. Run steppe backup run, which stores it again", err))
	case err != nil:
		return err
	}
	snap := h.cfg.Store.Snapshot()
	for v := range snap.BackupVolumes() {
		mark := &backup.Progress{Doing: "verifying"}
		h.progress.LoadOrStore(v.ID, mark)
		err := found.check(ctx, s, engine.VolumeRepository(v.ID), backups)
		h.progress.CompareAndDelete(v.ID, mark)
		if err != nil && !errors.Is(err, engine.ErrDamaged) {
			return err
		}
		if now := snap.Volume(v.ID); err != nil && now != nil && now.BackedUp() {
			found.newest[v.ID] = problem(err)
		}
	}
	return cmp.Or(h.verifyImages(ctx, s, found), damage)
}

// check records the damaged backups of a repository. The error describes the newest backup's damage, or why checking could not continue.
func (f *findings) check(ctx context.Context, s *site, name string, backups map[string][]string) (damage error) {
	for i, id := range slices.Backward(backups[name]) {
		newest := i == len(backups[name])-1
		err := s.Repository(name).Verify(ctx, id, newest)
		if err == nil {
			continue
		}
		at, _ := engine.TimeOf(id)
		err = fmt.Errorf("the backup of %s: %w", day(at.UnixNano()), err)
		if !errors.Is(err, engine.ErrDamaged) {
			return err
		}
		f.damaged[backupName{name, id}] = true
		if newest {
			damage = err
		}
	}
	return damage
}

func (h *Handlers) recordDamage(ctx context.Context, c *backup.Config, found *findings) error {
	h.writing.Lock()
	defer h.writing.Unlock()
	snap, err := h.current(ctx)
	if err != nil {
		return err
	}
	var volumes []backup.Volume
	for v := range snap.BackupVolumes() {
		next := *v
		next.Damage, next.Points = found.newest[v.ID], slices.Clone(v.Points)
		for i, p := range v.Points {
			next.Points[i].Damaged = found.damaged[backupName{engine.VolumeRepository(v.ID), p.ID}]
		}
		if next.Damage != v.Damage || !slices.Equal(next.Points, v.Points) {
			volumes = append(volumes, next)
		}
	}
	var runs []backup.Run
	for r := range snap.BackupRuns() {
		next := *r
		next.Damaged = slices.ContainsFunc(found.runs, func(run *engine.Run) bool {
			return run.ID == r.ID && found.damaged[backupName{engine.StateRepository, run.State}]
		})
		if next != *r {
			runs = append(runs, next)
		}
	}
	if len(runs) > 0 {
		_, err = h.writer.Propose(ctx, "", &fsm.RecordBackups{ConfigIndex: c.CreateIndex, Runs: runs})
	}
	return errors.Join(err, h.putVolumes(ctx, c, volumes))
}

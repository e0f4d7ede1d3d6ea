package backups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	engine "github.com/steppe-project/steppe/drivers/storage/backup"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/cron"
)

// prune deletes the runs that the retention policy does not keep, and then the backups that no remaining run references. It
// returns the remaining runs, even with an error. The next run finishes an incomplete prune.
func (r *run) prune(ctx context.Context, known []*engine.Run, own *engine.Run) ([]*engine.Run, error) {
	if r.agesInDoubt(known) || !r.reading.TryLock() {
		return known, nil
	}
	defer r.reading.Unlock()
	runs, err := r.site.Runs(ctx)
	if err != nil {
		return known, err // stop: a damaged record may be the only reference to some backups
	}
	if !slices.ContainsFunc(runs, func(other *engine.Run) bool { return other.ID == own.ID }) {
		return known, errors.New("the address does not list the backup that was just stored")
	}
	settings := cmp.Or(r.cfg.Store.Snapshot().BackupConfig(), r.config).Settings
	zone, err := cron.Zone(settings.TimeZone)
	if err != nil {
		zone = time.UTC
	}
	starts := seq.Map(runs, func(run *engine.Run) int64 { return run.Started })
	slices.Reverse(starts)
	keep := settings.Keep.Select(starts, zone)
	slices.Reverse(keep)
	var kept []*engine.Run
	for i, run := range runs {
		if keep[i] || run.ID == own.ID { // always keep this run: after a clock error, others may look newer
			kept = append(kept, run)
			continue
		}
		if err := r.site.DeleteRun(ctx, run.ID); err != nil {
			return append(kept, runs[i:]...), err
		}
	}
	return kept, cmp.Or(r.pruneRepositories(ctx, kept), r.pruneImages(ctx, kept))
}

func (r *run) pruneRepositories(ctx context.Context, kept []*engine.Run) error {
	needed := backupsOf(kept)
	for v := range r.cfg.Store.Snapshot().BackupVolumes() {
		if v.Restore.Pending() && v.Restore.Point.ID != "" {
			name := engine.VolumeRepository(v.Restore.Source)
			needed[name] = append(needed[name], v.Restore.Point.ID)
		}
	}
	names, err := r.site.Repositories(ctx)
	for _, name := range names {
		if err := r.mayWrite(ctx, r.site, r.config); err != nil {
			return err
		}
		if _, failed := r.site.Repository(name).PruneSparing(ctx, needed[name], r.spares(name)); failed != nil && err == nil {
			err = fmt.Errorf("%s: %w", name, failed)
		}
	}
	return err
}

// backupsOf returns the backups that the given backup runs refer to, grouped by repository and in the order of the runs.
func backupsOf(runs []*engine.Run) map[string][]string {
	out := map[string][]string{}
	add := func(repository, id string) {
		if id != "" && !slices.Contains(out[repository], id) {
			out[repository] = append(out[repository], id)
		}
	}
	for _, run := range runs {
		add(engine.StateRepository, run.State)
		for _, v := range run.Volumes {
			add(engine.VolumeRepository(v.ID), v.BackupID)
		}
	}
	return out
}

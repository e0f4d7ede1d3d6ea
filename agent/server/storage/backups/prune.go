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
	"github.com/steppe-project/steppe/model/backup"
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
	keep := retained(runs, settings.Keep, zone)
	var kept []*engine.Run
	for i, run := range runs {
		if keep[run.ID] || run.ID == own.ID { // always keep this run: after a clock error, others may look newer
			kept = append(kept, run)
			continue
		}
		if err := r.site.DeleteRun(ctx, run.ID); err != nil {
			return append(kept, runs[i:]...), err
		}
	}
	return kept, errors.Join(r.pruneRepositories(ctx, kept), r.pruneImages(ctx, kept), r.pruneLogs(ctx, kept, settings.Keep))
}

// retained returns the IDs of the runs to keep. The retention is applied once to the whole runs, and once for each volume to these
// together with the partial runs that saved it. So a partial run never takes the place of a whole one, nor of another volume's.
// The whole runs also make the backups of a deleted volume age. The run before a partial one stays in any case, because the backup
// after a release must not push out the one before it.
func retained(runs []*engine.Run, retention backup.Retention, zone *time.Location) map[string]bool {
	var whole []*engine.Run
	partial := map[string][]*engine.Run{} // by volume ID
	for _, run := range runs {
		if !run.IsPartial() {
			whole = append(whole, run)
			continue
		}
		for _, v := range run.Volumes {
			if v.BackupID != "" && !run.IsOlder(v) {
				partial[v.ID] = append(partial[v.ID], run)
			}
		}
	}
	keep := map[string]bool{}
	choose := func(own []*engine.Run) {
		all := slices.Concat(whole, own)
		slices.SortFunc(all, func(a, b *engine.Run) int { return cmp.Compare(b.ID, a.ID) })
		for i, kept := range retention.Select(seq.Map(all, func(run *engine.Run) int64 { return run.Started }), zone) {
			keep[all[i].ID] = keep[all[i].ID] || kept || i == 1 && all[0].IsPartial()
		}
	}
	choose(nil)
	for _, own := range partial {
		choose(own)
	}
	return keep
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

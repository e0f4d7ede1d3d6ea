package backups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	engine "github.com/steppe-project/steppe/drivers/storage/backup"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/backup"
	"github.com/steppe-project/steppe/model/claims"
	"github.com/steppe-project/steppe/model/transfer"
)

const (
	// parallelVolumes limits how many backups start at a time, counting volumes that are saved together as one. It also limits
	// concurrent restores. The limit exists because all data passes through the leader.
	parallelVolumes = 3
	// nodeLook is the interval for checking whether a volume that could not be backed up is available again.
	nodeLook = 10 * time.Second
	// dueLook is the interval for checking whether the next run is due, while the current run waits for its volumes.
	dueLook = time.Second
	// resumeWithin is for how long the data of a failed backup is kept for the next try.
	resumeWithin = 7 * 24 * time.Hour
)

// included returns the volumes that a backup run saves.
func included(snap *state.Snapshot) []*model.HostVolume {
	return slices.Collect(seq.Filter(snap.Volumes(state.Range{}), func(v *model.HostVolume) bool { return isIncluded(snap, v) }))
}

// isIncluded reports whether a volume is saved now, and with it the log of its database.
func isIncluded(snap *state.Snapshot, v *model.HostVolume) bool {
	return v.BackedUp() && v.State == model.VolumeReady && !snap.IsSpare(v) && !isUnfilled(snap, v)
}

// isUnfilled reports whether a volume is that of a database which an upgrade is still filling. Its backup would restore no data.
func isUnfilled(snap *state.Snapshot, v *model.HostVolume) bool {
	job := snap.Job(v.Namespace, strings.TrimSuffix(v.Name, apps.DataSuffix))
	if job == nil || job.Meta[transfer.MetaMadeBy] == "" {
		return false
	}
	op := snap.Operation(job.Meta[transfer.MetaMadeBy])
	return op != nil && op.Status.Active() && (!op.Final || op.Step == "switch")
}

// unavailable returns why a volume cannot be read now, or nil.
func unavailable(snap *state.Snapshot, v *model.HostVolume) error {
	switch n := snap.Node(v.NodeID); {
	case v.Closed == model.VolumeMoving:
		return errors.New("it is being moved")
	case claims.InTransit(v):
		return errors.New("it is not restored yet")
	case n == nil:
		return fmt.Errorf("its node %s is gone", v.NodeName)
	case n.Status != model.NodeStatusReady:
		return fmt.Errorf("its node %s is %s", n.Name, n.Status)
	}
	return nil
}

// anyAvailable reports whether any group of volumes that must be saved together has all its volumes readable now.
func anyAvailable(snap *state.Snapshot, volumes []*model.HostVolume) bool {
	return slices.ContainsFunc(setsOf(snap, volumes), func(set []*model.HostVolume) bool {
		return !slices.ContainsFunc(set, func(v *model.HostVolume) bool { return unavailable(snap, v) != nil })
	})
}

// owed reports whether the last backup run left a volume without a new backup, or a release has asked for one.
func owed(snap *state.Snapshot, v *model.HostVolume) bool {
	saved := snap.BackupVolume(v.ID)
	_, migrated := cmp.Or(snap.BackupConfig(), &backup.Config{}).WantedVolumes()[v.ID]
	return migrated || saved.Last() == nil || saved.Problem != "" || seq.Any(awaiting(snap), func(r *apps.Record) bool {
		_, wanted := r.Work.Volumes[v.ID]
		return wanted
	})
}

// awaitsNodes reports whether some volumes are owed a backup, and none of them can have it now.
func awaitsNodes(snap *state.Snapshot) bool {
	waiting := seq.Select(included(snap), func(v *model.HostVolume) bool { return owed(snap, v) })
	return len(waiting) > 0 && !anyAvailable(snap, waiting)
}

// awaiting yields the releases that wait for a backup, and are newer than the last run.
func awaiting(snap *state.Snapshot) iter.Seq[*apps.Record] {
	c := snap.BackupConfig()
	return seq.Filter(snap.ActiveReleases(), func(r *apps.Record) bool {
		isCovered := func(id string) bool { return snap.Volume(id) != nil && c.Covers(snap.Volume(id)) }
		return c != nil && r.Status == apps.BackingUp && r.CreateTime > c.Saving.Started && seq.Any(maps.Keys(r.Work.Volumes), isCovered)
	})
}

// saveIfDue starts a backup run when one is requested or scheduled. A retry after a failure saves only the volumes that the last run missed.
func (h *Handlers) saveIfDue(ctx context.Context, snap *state.Snapshot, c *backup.Config) (time.Duration, error) {
	if c.Settings.Disabled || snap.SchedulerConfig().RestoreHold {
		return 0, nil
	}
	now, last := h.cfg.Now().UnixNano(), c.Saving
	scheduled := last.Requested > last.Served || now >= last.Next
	switch {
	case scheduled, c.Wanted != nil, len(slices.Collect(awaiting(snap))) > 0:
	case exposed(snap, c) && last.Problem == "": // the run fails at once, and so raises the alert before the next one is due
	case last.OK() || last.Canceled:
		return time.Duration(last.Next - now), nil
	case now < retryAt(last):
		return time.Duration(min(last.Next, retryAt(last)) - now), nil
	case last.Problem == "" && awaitsNodes(snap):
		return min(nodeLook, time.Duration(last.Next-now)), nil
	}
	h.saving.Store(true)
	defer h.saving.Store(false)
	r := &run{Handlers: h, config: c, partial: !scheduled && last.Problem == "", started: h.cfg.Now()}
	fault := r.do(ctx)
	if ctx.Err() != nil || r.canceled(h.cfg.Store.Snapshot().BackupConfig()) || errors.Is(fault, errReplaced) || errors.Is(fault, errOnHold) {
		return 0, nil
	}
	if fault != nil || r.failed > 0 || r.unpruned != nil {
		cause := cmp.Or(fault, r.unpruned, fmt.Errorf("%d volumes were not saved", r.failed))
		h.cfg.Logger.Warn("a backup has failed: see steppe backup status", "error", cause)
	} else {
		h.cfg.Logger.Info("made a backup", "address", c.Destination.String(), "took", h.cfg.Now().Sub(r.started).Round(time.Millisecond))
	}
	_, err := h.update(ctx, c, func(next *backup.Config) {
		if r.canceled(next) {
			return
		}
		ended := h.cfg.Now()
		conclude(&next.Saving, last, r.started, ended, r.failed, fault)
		next.Unpruned, next.Wanted = problem(r.unpruned), wantedAfter(next, snap.Index())
		h.noteOwner(next, fault)
		if scheduled || r.isFirst() {
			next.Saving.Next = slotAfter(next.Settings, ended.UnixNano())
		}
		if next.Saving.OK() {
			r.noteSuccess(next, last)
		}
		if next.Saving.OK() && !next.Verifying.OK() && next.Verifying.Next != 0 {
			next.Verifying.Next = ended.UnixNano() // the run replaced the damaged data; verify now to clear the alert
		}
	})
	return 0, err
}

// isFirst reports whether no run came before this one at its address. It has then saved everything, whatever has caused it.
func (r *run) isFirst() bool { return r.config.Saving.Started == 0 && len(r.earlier) == 0 }

// noteSuccess records as of when everything is saved. After a partial run, that is the time of its oldest volume.
func (r *run) noteSuccess(c *backup.Config, before backup.Activity) {
	if oldest := oldestOf(r.record); r.partial && oldest != 0 {
		c.Saving.Succeeded = max(before.Succeeded, oldest)
		c.OverdueAt = max(c.OverdueAt, overdueAfter(c.Settings, time.Unix(0, oldest)))
		return
	}
	c.OverdueAt = overdueAfter(c.Settings, time.Unix(0, c.Saving.Succeeded))
}

// wantedAfter returns the requests for backups that were made after a log index. A run that began there has dealt with the
// others: if it has failed to save a volume, that is tried again like any other.
func wantedAfter(c *backup.Config, index uint64) *backup.Wanted {
	rest := maps.Clone(c.WantedVolumes())
	maps.DeleteFunc(rest, func(_ string, asked uint64) bool { return asked <= index })
	if len(rest) == 0 {
		return nil
	}
	return &backup.Wanted{Volumes: rest}
}

var errCanceled = errors.New("it was canceled")

// cancelRun answers msg.BackupCancel. It records the run as ended, so that no later leader repeats it.
func (h *Handlers) cancelRun(ctx context.Context, _ *msg.BackupStartRequest) (*msg.BackupConfigResponse, error) {
	saving := h.saving.Load()
	_, c, err := h.configured(ctx)
	if err != nil {
		return nil, err
	}
	if a := c.Saving; !saving && a.Requested <= a.Served && (a.OK() || a.Canceled) {
		return nil, conflict("no backup is under way")
	}
	return h.update(ctx, c, func(next *backup.Config) {
		now := h.cfg.Now()
		conclude(&next.Saving, next.Saving, now, now, 0, errCanceled)
		next.Saving.Next, next.Wanted = slotAfter(next.Settings, now.UnixNano()), nil
	})
}

// run is one backup of the cluster. If the next backup becomes due while slow volumes are still being saved, the same run
// performs it under a new record, and the slow volumes move to that record.
type run struct {
	*Handlers
	config *backup.Config
	// partial is set if this run saves only the volumes that are owed.
	partial bool
	started time.Time

	site    *site
	earlier []*engine.Run
	record  *engine.Run
	// requested is how many backups had been requested when this run's current record was begun.
	requested int64
	outcomes  []*outcome

	turns   turns
	workers sync.WaitGroup
	// busy has an entry for each volume that is being saved. The value is true if its backup began for the first record that this run writes.
	busy     map[string]bool
	finished chan []*outcome
	full     atomic.Bool // the backup destination ran out of space

	failed            int
	unsaved, unpruned error
}

// outcome is the result of backing up one volume in a run.
type outcome struct {
	volume *model.HostVolume
	// tried is set once the backup run has a result or an error for the volume.
	tried  bool
	result *msg.CopyResult
	set    string
	base   *engine.Base
	err    error
}

// canceled reports whether a configuration, which may be nil, says that the run was canceled.
func (r *run) canceled(now *backup.Config) bool {
	return now != nil && now.Saving.Canceled && now.Saving.Ended != r.config.Saving.Ended
}

// awaitCancel returns once the run is canceled, or ctx has ended.
func (r *run) awaitCancel(ctx context.Context) {
	changed := r.cfg.Store.Watch(state.TopicTable(state.TableBackupConfig))
	defer changed.Close()
	for !r.canceled(r.cfg.Store.Snapshot().BackupConfig()) {
		if changed.Wait(ctx) != nil {
			return
		}
	}
}

// do performs the backup run. It returns an error if the run's record could not be stored completely. Volumes that could not be
// saved are only counted in r.failed.
func (r *run) do(ctx context.Context) (err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer r.workers.Wait()
	defer cancel()
	r.workers.Go(func() {
		r.awaitCancel(ctx)
		cancel()
	})
	r.turns.quick = semaphore.NewWeighted(parallelVolumes)
	r.busy, r.finished = map[string]bool{}, make(chan []*outcome)
	if err := r.checkKey(); err != nil {
		return err
	}
	if r.site, err = r.open(ctx, r.config); err != nil {
		return err
	}
	if err := r.beginRecord(ctx, r.config, r.started); err != nil {
		return err
	}
	if err := r.awaitVolumes(ctx); err != nil {
		return err
	}
	runs, stored, err := r.storeRecord(ctx)
	if err != nil {
		return err
	}
	if stored {
		runs, r.unpruned = r.prune(ctx, runs, r.record)
	}
	return cmp.Or(r.recordRuns(ctx, r.config, runs, r.outcomes), r.unsaved)
}

// beginRecord saves the state, and starts to save the volumes.
func (r *run) beginRecord(ctx context.Context, now *backup.Config, started time.Time) error {
	if err := r.mayWrite(ctx, r.site, r.config); err != nil {
		return err
	}
	runs, err := r.earlierRuns(ctx, started)
	if err != nil {
		return err
	}
	record := &engine.Run{ID: engine.NewID(started), ClusterID: r.clusterID(), Started: started.UnixNano(), Partial: new(r.partial)}
	// Save the state first, so that every volume in the saved state is among those backed up below.
	if record.State, r.unsaved = r.saveState(ctx); r.unsaved != nil {
		r.unsaved = fmt.Errorf("the cluster's state was not saved: %w", r.unsaved)
		if len(runs) == 0 {
			return r.unsaved
		}
		record.State = r.ownLast(runs)[len(runs)-1].State
	}
	r.startSets(ctx, r.record == nil)
	unsaved := r.saveImages(ctx, record)
	r.unsaved = cmp.Or(r.unsaved, unsaved)
	r.earlier, r.record, r.requested = runs, record, now.Saving.Requested
	return nil
}

// awaitVolumes waits until all volume backups have ended, and updates the run's record as they finish.
func (r *run) awaitVolumes(ctx context.Context) error {
	look := time.NewTicker(dueLook)
	defer look.Stop()
	for news := true; len(r.busy) > 0; {
		if news {
			runs, _, err := r.storeRecord(ctx)
			if err == nil {
				err = r.recordRuns(ctx, r.config, runs, r.outcomes)
			}
			if err != nil && !errors.Is(err, syscall.ENOSPC) { // continue when out of space: only the final pruning frees any
				return err
			}
		}
		select {
		case set := <-r.finished:
			r.collect(set)
			news = true
		case <-look.C:
			now := r.cfg.Store.Snapshot().BackupConfig()
			news = r.nextIsDue(now)
			if news {
				r.partial = false
				if err := r.beginRecord(ctx, now, r.cfg.Now()); err != nil {
					return err
				}
			}
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	return nil
}

// nextIsDue reports whether the run should start the record of the next backup. It does so only while volumes of the first
// record are still being saved; otherwise the run might never end and prune.
func (r *run) nextIsDue(c *backup.Config) bool {
	now := r.cfg.Now()
	slow := now.Sub(time.Unix(0, r.record.Started)) > slowAfter && slices.Contains(slices.Collect(maps.Values(r.busy)), true)
	return slow && c != nil && (c.Saving.Requested > r.requested || now.UnixNano() >= slotAfter(c.Settings, r.record.Started))
}

// storeRecord stores the run's current record, unless the run is a retry that saved nothing new. It returns the runs that are
// then at the backup destination.
func (r *run) storeRecord(ctx context.Context) (runs []*engine.Run, stored bool, err error) {
	snap := r.cfg.Store.Snapshot()
	r.outcomes = slices.DeleteFunc(r.outcomes, func(o *outcome) bool { return o.err != nil && snap.Volume(o.volume.ID) == nil })
	r.record.Volumes = r.describe()
	r.record.Ended, r.record.Unfinished = r.cfg.Now().UnixNano(), len(r.busy) > 0
	gained := slices.ContainsFunc(r.outcomes, func(o *outcome) bool { return o.result != nil })
	if r.partial && !gained && r.failed > 0 {
		return r.earlier, false, nil
	}
	if err := r.mayWrite(ctx, r.site, r.config); err != nil {
		return nil, false, err
	}
	if err := r.site.PutRun(ctx, r.record); err != nil {
		return nil, false, fmt.Errorf("%s: %w", r.site.at, err)
	}
	return append(slices.Clip(r.earlier), r.record), true, nil
}

// spares decides, by their upload time, which packs of failed backups are kept in a repository. None are kept if the
// destination would stay full.
func (r *run) spares(repository string) func(time.Time) bool {
	failed := slices.ContainsFunc(r.outcomes, func(o *outcome) bool { return o.err != nil && engine.VolumeRepository(o.volume.ID) == repository })
	return func(stored time.Time) bool { return failed && !r.full.Load() && r.started.Sub(stored) < resumeWithin }
}

// saveState stores a snapshot with the keys that decrypt its secrets. The certificate authority and the gossip key are left
// out, because a restored cluster must not be able to talk to this one.
func (r *run) saveState(ctx context.Context) (id string, err error) {
	if key := r.cfg.Store.Snapshot().VariableKeyID(); !r.cfg.Secrets.HasKey(ctx, key) {
		return "", errors.New("the leader lacks the key of the variables: see steppe var key import")
	}
	dir := filepath.Join(filepath.Dir(r.cfg.KeyDir), "backup")
	if err := os.RemoveAll(dir); err != nil {
		return "", err
	}
	if err := os.MkdirAll(filepath.Join(dir, backup.KeysDir), 0o700); err != nil {
		return "", err
	}
	defer os.RemoveAll(dir)
	f, err := os.OpenFile(filepath.Join(dir, backup.SnapshotFile), os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return "", err
	}
	_, err = r.cfg.Host.SaveSnapshot(ctx, f)
	if err := cmp.Or(err, f.Close()); err != nil {
		return "", err
	}
	if err := os.WriteFile(filepath.Join(dir, backup.RegionFile), []byte(r.cfg.Region+"\n"), 0o600); err != nil {
		return "", err
	}
	if err := cmp.Or(copyKeys(r.cfg.KeyDir, dir), r.checkKey()); err != nil {
		return "", err
	}
	info, err := r.site.Repository(engine.StateRepository).SaveDir(ctx, dir)
	if err != nil {
		return "", err
	}
	return info.ID, nil
}

// checkKey refuses to write with a key that was on a stolen server. Its thief would get the new key of variables.
func (r *run) checkKey() error {
	if exposed(r.cfg.Store.Snapshot(), r.config) {
		return errors.New("the key of the backups was on a stolen server: " + beginAnew)
	}
	return nil
}

func exposed(snap *state.Snapshot, c *backup.Config) bool {
	return c.Exposed || c.CreateIndex < snap.Rotation().TheftIndex
}

func copyKeys(from, to string) error {
	files, err := os.ReadDir(from)
	for _, f := range files {
		if err == nil && backup.IsSavedKey(f.Name()) {
			var key []byte
			key, err = os.ReadFile(filepath.Join(from, f.Name()))
			if err == nil {
				err = os.WriteFile(filepath.Join(to, backup.KeysDir, f.Name()), key, 0o600)
			}
		}
	}
	return err
}

package backups

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	engine "github.com/steppe-project/steppe/drivers/storage/backup"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/errtext"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/backup"
	"github.com/steppe-project/steppe/model/verdict"
)

// This file has nodes copy the volumes that backups do not cover onto their own disks.

const (
	// localLook is the interval for checking which databases are due for a local copy, and which copies have expired.
	localLook = 10 * time.Minute
	// A database is copied every localEvery. localRetry is long, because a copy that lacks room writes much before it fails.
	localEvery = 24 * time.Hour
	localRetry = 6 * time.Hour
)

// mayCopyLocally reports whether the cluster works on local copies now.
func mayCopyLocally(snap *state.Snapshot) bool {
	return fsm.RequireNewest(snap) == nil && !snap.SchedulerConfig().RestoreHold
}

// databaseOf returns the database of any engine whose data is in the volume with a name, or nil.
func databaseOf(snap *state.Snapshot, namespace, volume string) *model.Job {
	name, named := strings.CutSuffix(volume, apps.DataSuffix)
	if job := snap.Job(namespace, name); named && job != nil && verdict.IsDatabase(job) {
		return job
	}
	return nil
}

// isCopiedDaily reports whether a volume has the data of a database that backups do not cover.
func isCopiedDaily(snap *state.Snapshot, v *model.HostVolume) bool {
	return databaseOf(snap, v.Namespace, v.Name) != nil && !snap.BackupConfig().Covers(v) && isIncluded(snap, v) &&
		!verdict.IsDisposable(snap.Namespace(v.Namespace))
}

// isDue reports whether a volume is to get its daily copy now.
func (h *Handlers) isDue(snap *state.Snapshot, v *model.HostVolume) bool {
	if v == nil || !isCopiedDaily(snap, v) || unavailable(snap, v) != nil || recordOf(snap, v).Restore.Pending() {
		return false
	}
	local, pause := snap.BackupVolume(v.ID).LocalOf(v), localEvery
	if local.Problem != "" {
		pause = localRetry
	}
	now := h.cfg.Now()
	return !local.TriedSince(now.Add(-pause).UnixNano(), now)
}

// onNode does some work on the local copies of a node. One piece runs at a time, because pruning would take a copy that is not
// recorded yet for a leftover.
func (h *Handlers) onNode(ctx context.Context, nodeID string, work func(*state.Snapshot) error) error {
	unlock, err := h.copying.Lock(ctx, nodeID)
	if err != nil {
		return err
	}
	defer unlock()
	snap, err := h.current(ctx)
	if err != nil || !mayCopyLocally(snap) {
		return err
	}
	return work(snap)
}

// dailyTask returns the task that makes the daily local copies, and removes old ones. It leaves the start of a term alone.
func (h *Handlers) dailyTask() loop.Task {
	began := time.Now()
	run := func(ctx context.Context) error {
		if snap := h.cfg.Store.Snapshot(); time.Since(began) >= localLook && mayCopyLocally(snap) {
			return h.tendLocal(ctx, snap)
		}
		return nil
	}
	return loop.Task{Run: run, Interval: localLook, MaxBackoff: localLook, Failure: "cannot look after the local copies of volumes"}
}

// tendLocal works on all nodes at once, and on each in turn with the releases.
func (h *Handlers) tendLocal(ctx context.Context, snap *state.Snapshot) error {
	chores := map[string][]func(*state.Snapshot) error{} // by node
	for row := range snap.BackupVolumes() {
		if h.isUntidy(snap, row) {
			nodeID := cmp.Or(row.Local, &backup.Local{}).NodeID
			chores[nodeID] = append(chores[nodeID], func(snap *state.Snapshot) error { return h.tidyLocal(ctx, snap, row.ID) })
		}
	}
	for v := range snap.Volumes(state.Range{}) {
		if h.isDue(snap, v) {
			chores[v.NodeID] = append(chores[v.NodeID], func(snap *state.Snapshot) error {
				if now := snap.Volume(v.ID); h.isDue(snap, now) && now.NodeID == v.NodeID {
					return h.copyLocally(ctx, snap, []*model.HostVolume{now}, h.cfg.Now())
				}
				return nil
			})
		}
	}
	var nodes sync.WaitGroup
	failures := make([]error, len(chores))
	for i, nodeID := range seq.SortedKeys(chores) {
		nodes.Go(func() {
			for _, chore := range chores[nodeID] {
				failures[i] = errors.Join(failures[i], h.onNode(ctx, nodeID, chore))
			}
		})
	}
	nodes.Wait()
	return errors.Join(failures...)
}

// awaitedLocally returns the volumes of which a release still needs a local copy.
func (h *Handlers) awaitedLocally(snap *state.Snapshot, r *apps.Record) []*model.HostVolume {
	if r == nil || r.Status != apps.BackingUp {
		return nil
	}
	return seq.Select(seq.Map(seq.SortedKeys(r.Work.Volumes), snap.Volume), func(v *model.HostVolume) bool {
		return v != nil && !snap.BackupConfig().Covers(v) && !snap.BackupVolume(v.ID).LocalOf(v).TriedSince(r.CreateTime, h.cfg.Now())
	})
}

// releaseTask returns the task that makes the local copies for which releases wait.
func (h *Handlers) releaseTask() loop.Task {
	type errand struct {
		namespace, app, nodeID string
		release                int
	}
	var busy sync.Map // by errand
	var running sync.WaitGroup
	ended := make(chan struct{}, 1)
	run := func(ctx context.Context) error {
		snap := h.cfg.Store.Snapshot()
		if !mayCopyLocally(snap) {
			return nil
		}
		for r := range snap.ActiveReleases() {
			for _, v := range h.awaitedLocally(snap, r) {
				key := errand{r.Namespace, r.App, v.NodeID, r.Number}
				if _, begun := busy.LoadOrStore(key, true); !begun {
					running.Go(func() {
						h.copyForRelease(ctx, r, v.NodeID)
						busy.Delete(key)
						wake.Signal(ended)
					})
				}
			}
		}
		return nil
	}
	tables := []state.Table{state.TableReleases, state.TableBackupConfig, state.TableConfig}
	return loop.Task{Run: run, Tables: tables, Wake: ended, Close: running.Wait}
}

// copyForRelease makes the copies on one node. Those of one release count as one run, so that the app can be restored from them.
func (h *Handlers) copyForRelease(ctx context.Context, r *apps.Record, nodeID string) {
	err := h.onNode(ctx, nodeID, func(snap *state.Snapshot) error {
		awaited := h.awaitedLocally(snap, snap.Release(r.Namespace, r.App, r.Number))
		for _, set := range setsOf(snap, seq.Select(awaited, func(v *model.HostVolume) bool { return v.NodeID == nodeID })) {
			if err := h.copyLocally(ctx, snap, set, time.Unix(0, r.CreateTime)); err != nil {
				return err
			}
		}
		return nil
	})
	if err != nil && wake.Sleep(ctx, firstRestoreRetry) {
		h.cfg.Logger.Warn("cannot look after the local copies of volumes", "error", err)
	}
}

// copyLocally copies volumes of one node as of one instant, and records the outcome, which may be a failure. run is the time
// that names the copies' run.
func (h *Handlers) copyLocally(ctx context.Context, snap *state.Snapshot, set []*model.HostVolume, run time.Time) error {
	tried := h.cfg.Now().UnixNano()
	parts, fault := backupParts(snap, set)
	if fault == nil {
		fault = h.saveLocally(ctx, snap, parts)
	}
	if ctx.Err() != nil {
		return ctx.Err()
	}
	record := &fsm.RecordLocalCopies{}
	for i, v := range set {
		local := h.cfg.Store.Snapshot().BackupVolume(v.ID).LocalOf(v)
		local.Tried, local.Problem = tried, problem(fault)
		if fault == nil {
			made := parts[i].result
			point := backup.Point{ID: made.BackupID, At: made.At, Files: made.Files, Size: made.Size, Stored: made.Transferred, Local: true}
			point.RunID, point.Set, point.Paused = engine.NewID(run), parts[i].start.Set, time.Duration(made.Paused)
			local.Points = slices.Concat([]backup.Point{point}, local.Points)
		} else {
			h.cfg.Logger.Warn("the local copy of a volume has failed", "namespace", v.Namespace, "volume", v.Name, "error", fault)
		}
		record.Put = append(record.Put, local)
	}
	_, err := h.writer.Propose(ctx, "", record)
	for _, v := range set { // this also removes what a failed copy has stored
		if err == nil {
			err = h.tidyLocal(ctx, h.cfg.Store.Snapshot(), v.ID)
		}
	}
	return err
}

// saveLocally has a node make copies. While it lacks the room, its oldest copy goes.
func (h *Handlers) saveLocally(ctx context.Context, snap *state.Snapshot, parts []*part) error {
	for _, p := range parts {
		p.start.Op, p.repository = msg.CopyLocalBackup, ""
		if len(parts) == 1 {
			p.start.Server = serverOn(snap, &p.start.Volume)
		}
	}
	for {
		fault := (&operation{Handlers: h, doing: "saving", parts: parts}).run(ctx)
		if !errtext.NoRoomForCopy.In(fault) {
			return fault
		}
		if dropped, err := h.dropOldest(ctx, parts[0].start.Volume.NodeID); !dropped {
			return errors.Join(fault, err)
		}
		join(parts) // the node's set has failed for good
	}
}

package backups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	engine "github.com/steppe-project/steppe/drivers/storage/backup"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/backup"
	"github.com/steppe-project/steppe/model/copies"
)

const (
	// parallelVolumes bounds the volumes that are saved at a time, and those that are restored. All of their data
	// passes through the leader.
	parallelVolumes = 3
	// nodeLook is the time between two looks at whether a volume that could not be saved is available again.
	nodeLook = 10 * time.Second
)

// included returns the volumes that a run saves.
func included(snap *state.Snapshot) []*model.HostVolume {
	return slices.Collect(seq.Filter(snap.Volumes(state.Range{}), func(v *model.HostVolume) bool {
		return v.BackedUp() && v.State == model.VolumeReady
	}))
}

// unavailable returns why a volume cannot be read now, or nil.
func unavailable(snap *state.Snapshot, v *model.HostVolume) error {
	switch n := snap.Node(v.NodeID); {
	case v.Closed == model.VolumeMoving:
		return errors.New("it is being moved")
	case v.Closed != "":
		return errors.New("it is not restored yet")
	case n == nil:
		return fmt.Errorf("its node %s is gone", v.NodeName)
	case n.Status != model.NodeStatusReady:
		return fmt.Errorf("its node %s is %s", n.Name, n.Status)
	case copies.TooOld(n):
		return fmt.Errorf("its node %s needs a newer agent", n.Name)
	}
	return nil
}

// owed reports whether the last run has left a volume without a new backup.
func owed(snap *state.Snapshot, v *model.HostVolume) bool {
	saved := snap.BackupVolume(v.ID)
	return saved.Last() == nil || saved.Problem != ""
}

// saveIfDue makes a run when one is asked for or scheduled. After a failure it makes one that saves only what is owed.
func (h *Handlers) saveIfDue(ctx context.Context, snap *state.Snapshot, c *backup.Config) (time.Duration, error) {
	if c.Settings.Disabled || snap.SchedulerConfig().RestoreHold {
		return 0, nil
	}
	now, last := h.cfg.Now().UnixNano(), c.Saving
	scheduled := last.Requested > last.Served || now >= last.Next
	switch waiting := seq.Select(included(snap), func(v *model.HostVolume) bool { return owed(snap, v) }); {
	case scheduled:
	case last.OK():
		return time.Duration(last.Next - now), nil
	case now < retryAt(last):
		return time.Duration(min(last.Next, retryAt(last)) - now), nil
	case last.Problem == "" && len(waiting) > 0 && !slices.ContainsFunc(waiting, func(v *model.HostVolume) bool { return unavailable(snap, v) == nil }):
		return min(nodeLook, time.Duration(last.Next-now)), nil
	}
	h.saving.Store(true)
	defer h.saving.Store(false)
	r := &run{Handlers: h, config: c, partial: !scheduled && last.Problem == "", started: h.cfg.Now()}
	fault := r.do(ctx)
	if ctx.Err() != nil || errors.Is(fault, errReplaced) || errors.Is(fault, errOnHold) {
		return 0, nil
	}
	if fault != nil || r.failed > 0 || r.unpruned != nil {
		h.cfg.Logger.Warn("a backup has failed: see steppe backup status", "error", cmp.Or(fault, r.unpruned), "volumes_not_saved", r.failed)
	} else {
		h.cfg.Logger.Info("made a backup", "address", c.Destination.String(), "took", h.cfg.Now().Sub(r.started).Round(time.Millisecond))
	}
	_, err := h.update(ctx, c, func(next *backup.Config) {
		ended := h.cfg.Now()
		conclude(&next.Saving, last, r.started, ended, r.failed, fault)
		next.Displaced, next.Unpruned = errors.As(fault, new(*displacedError)), problem(r.unpruned)
		if scheduled {
			next.Saving.Next = slotAfter(next.Settings, ended.UnixNano())
		}
		if next.Saving.OK() {
			next.OverdueAt = overdueAfter(next.Settings, ended)
		}
		if next.Saving.OK() && !next.Verifying.OK() && next.Verifying.Next != 0 {
			next.Verifying.Next = ended.UnixNano() // the run has stored damaged data again, which ends the alert
		}
	})
	return 0, err
}

// run is one backup of the cluster.
type run struct {
	*Handlers
	config *backup.Config
	// partial is set if only the volumes that the last run owes are saved.
	partial bool
	started time.Time

	site     *site
	failed   int
	unpruned error
}

// outcome is what became of one volume in a run.
type outcome struct {
	volume *model.HostVolume
	tried  bool
	result *msg.CopyResult
	err    error
}

// do returns an error if the run has not stored all of its record. Volumes that it could not save count in r.failed.
func (r *run) do(ctx context.Context) (err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if r.site, err = r.open(ctx, r.config); err != nil {
		return err
	}
	if err := r.mayWrite(ctx, r.site, r.config); err != nil {
		return err
	}
	runs, err := readableRuns(ctx, r.site)
	if err != nil {
		return err
	}
	record := &engine.Run{ID: engine.NewID(r.started), ClusterID: r.clusterID(), Started: r.started.UnixNano()}
	// The state comes first, so that every volume that it has is among those saved below.
	var unsaved error
	if record.State, unsaved = r.saveState(ctx); unsaved != nil {
		unsaved = fmt.Errorf("the cluster's state was not saved: %w", unsaved)
		if len(runs) == 0 {
			return unsaved
		}
		record.State = runs[len(runs)-1].State
	}
	outcomes := r.saveVolumes(ctx)
	record.Volumes = r.describe(outcomes, runs)
	record.Ended = r.cfg.Now().UnixNano()
	gained := slices.ContainsFunc(outcomes, func(o *outcome) bool { return o.result != nil })
	if !r.partial || gained || r.failed == 0 {
		if err := r.mayWrite(ctx, r.site, r.config); err != nil {
			return err
		}
		if err := r.site.PutRun(ctx, record); err != nil {
			return fmt.Errorf("%s: %w", r.site.at, err)
		}
		runs, r.unpruned = r.prune(ctx, append(runs, record), record)
	}
	return cmp.Or(r.recordRuns(ctx, r.config, runs, outcomes), unsaved)
}

// saveState stores a snapshot with the keys that open its secrets. The certificate authority and the gossip key stay
// out, because a restored cluster must not be able to talk to this one.
func (r *run) saveState(ctx context.Context) (id string, err error) {
	if key := r.cfg.Store.Snapshot().VariableKeyID(); !r.cfg.Secrets.HasKey(ctx, key) {
		return "", errors.New("the leader lacks the key of the variables: see steppe var key import")
	}
	dir := filepath.Join(filepath.Dir(r.cfg.KeyDir), "backup")
	if err := cmp.Or(os.RemoveAll(dir), os.MkdirAll(filepath.Join(dir, backup.KeysDir), 0o700)); err != nil {
		return "", err
	}
	defer os.RemoveAll(dir)
	f, err := os.OpenFile(filepath.Join(dir, backup.SnapshotFile), os.O_WRONLY|os.O_CREATE, 0o600)
	if err != nil {
		return "", err
	}
	_, err = r.cfg.Host.SaveSnapshot(ctx, f)
	if err = cmp.Or(err, f.Close(), os.WriteFile(filepath.Join(dir, backup.RegionFile), []byte(r.cfg.Region+"\n"), 0o600), copyKeys(r.cfg.KeyDir, dir)); err != nil {
		return "", err
	}
	info, err := r.site.Repository(engine.StateRepository).SaveDir(ctx, dir)
	if err != nil {
		return "", err
	}
	return info.ID, nil
}

func copyKeys(from, to string) error {
	files, err := os.ReadDir(from)
	for _, f := range files {
		if err == nil && backup.IsSavedKey(f.Name()) {
			var key []byte
			key, err = os.ReadFile(filepath.Join(from, f.Name()))
			err = cmp.Or(err, os.WriteFile(filepath.Join(to, backup.KeysDir, f.Name()), key, 0o600))
		}
	}
	return err
}

func (r *run) saveVolumes(ctx context.Context) []*outcome {
	snap := r.cfg.Store.Snapshot()
	var outcomes []*outcome
	var g errgroup.Group
	g.SetLimit(parallelVolumes)
	for _, v := range included(snap) {
		o := &outcome{volume: v, tried: !r.partial || owed(snap, v)}
		outcomes = append(outcomes, o)
		if o.tried {
			g.Go(func() error { r.saveVolume(ctx, o); return nil })
		}
	}
	_ = g.Wait() // each outcome has its own error
	snap = r.cfg.Store.Snapshot()
	return slices.DeleteFunc(outcomes, func(o *outcome) bool { return o.err != nil && snap.Volume(o.volume.ID) == nil })
}

func (r *run) saveVolume(ctx context.Context, o *outcome) {
	if o.err = r.mayWrite(ctx, r.site, r.config); o.err != nil {
		return
	}
	snap := r.cfg.Store.Snapshot()
	v := snap.Volume(o.volume.ID) // it may have moved while it waited for its turn
	if v == nil || v.State != model.VolumeReady {
		o.err = errors.New("it is being deleted") // its node would take it for one whose first use is yet to come
		return
	}
	if o.err = unavailable(snap, v); o.err != nil {
		return
	}
	o.volume = v
	start := &msg.CopyStart{Op: msg.CopyBackup, Volume: withPresentPath(snap, *v)}
	result, err := r.operate(ctx, r.site, engine.VolumeRepository(v.ID), start, "saving", nil)
	if now := r.cfg.Store.Snapshot().Volume(v.ID); err == nil && now != nil && fsm.EpochOf(now) != fsm.EpochOf(v) {
		err = fmt.Errorf("it has left node %s meanwhile", v.NodeName)
	}
	if err == nil {
		err = r.checkStored(ctx, v, result.BackupID)
	}
	o.err = err
	if err == nil {
		o.result = result
	}
}

// checkStored makes sure that a run names no backup that does not exist, because the ones before it would be pruned.
func (r *run) checkStored(ctx context.Context, v *model.HostVolume, id string) error {
	if _, ok := engine.TimeOf(id); !ok {
		return fmt.Errorf("node %s has not named its backup", v.NodeName)
	}
	return r.site.Repository(engine.VolumeRepository(v.ID)).Verify(ctx, id, false)
}

// withPresentPath returns a volume with the path that its node uses, which for a static volume is up to the node.
func withPresentPath(snap *state.Snapshot, v model.HostVolume) model.HostVolume {
	if n := snap.Node(v.NodeID); v.Static && n != nil && n.HostVolumes[v.Name] != nil {
		v.HostPath = filepath.Clean(n.HostVolumes[v.Name].Path)
	}
	return v
}

// describe returns the volumes of the run's record. One without a new backup gets its last good one.
func (r *run) describe(outcomes []*outcome, earlier []*engine.Run) []engine.RunVolume {
	lastGood := map[string]engine.RunVolume{}
	for _, run := range earlier {
		for _, v := range run.Volumes {
			if v.BackupID != "" {
				lastGood[v.ID] = v
			}
		}
	}
	var out []engine.RunVolume
	for _, o := range outcomes {
		v, entry := o.volume, lastGood[o.volume.ID]
		entry.Stored = 0
		if o.result != nil {
			entry = engine.RunVolume{BackupID: o.result.BackupID, At: o.result.At, Files: o.result.Files, Size: o.result.Size, Stored: o.result.Transferred}
		}
		entry.ID, entry.Namespace, entry.Name = v.ID, v.Namespace, v.Name
		entry.NodeID, entry.NodeName, entry.HostPath = v.NodeID, v.NodeName, v.HostPath
		entry.Problem = problem(o.err)
		if o.err != nil {
			r.failed++
		}
		out = append(out, entry)
	}
	return out
}

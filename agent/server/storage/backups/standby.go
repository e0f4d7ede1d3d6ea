package backups

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	engine "github.com/steppe-project/steppe/drivers/storage/backup"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/backup"
)

// isBehind reports whether a time is before another by more than the clocks of two machines may differ.
func isBehind(at, other int64) bool { return at < other-int64(10*time.Second) }

// copiedVolumes yields the volumes of a standby cluster that are in some backup, with their restores.
func copiedVolumes(snap *state.Snapshot) iter.Seq2[*model.HostVolume, *backup.Restore] {
	return func(yield func(*model.HostVolume, *backup.Restore) bool) {
		for row := range snap.BackupVolumes() {
			if v := snap.Volume(row.ID); v != nil && row.Restore != nil && row.Restore.Phase != backup.Missing && !yield(v, row.Restore) {
				return
			}
		}
	}
}

// present returns the backup that a standby's volume has now, or nil.
func present(r *backup.Restore) *backup.Point {
	if r.Phase == backup.Restored {
		return &r.Point
	}
	return r.Earlier
}

// dataAt returns the time of a standby's oldest data.
func dataAt(snap *state.Snapshot) int64 {
	oldest := snap.BackupConfig().Recovery.At
	for v, r := range copiedVolumes(snap) {
		if p := present(r); p != nil && v.BackedUp() && isBehind(p.At, oldest) {
			oldest = p.At
		}
	}
	return oldest
}

// trouble says why a standby that can read the destination is not current, or returns nil.
func (h *Handlers) trouble(snap *state.Snapshot) error {
	c, answers := snap.BackupConfig(), h.presence(snap)
	for v, r := range copiedVolumes(snap) {
		switch {
		case r.Unplaced && !h.placesAnywhere(c), v.External():
		case r.Pending() && r.Problem != "":
			return fmt.Errorf("volume %s is not fetched: %s", v.Name, r.Problem)
		case !r.Unplaced && !answers(snap.Node(v.NodeID)):
			return fmt.Errorf("node %s, which has volume %s, does not answer", v.NodeName, v.Name)
		}
	}
	if at := dataAt(snap); h.cfg.Now().UnixNano() > overdueAfter(c.Settings, time.Unix(0, at)) {
		return fmt.Errorf("it has data of %s, and a newer backup is overdue: check that the original cluster runs, and makes backups", day(at))
	}
	return nil
}

// standbyWarnings says what speaks against releasing a standby: an original that may run, and data of different times.
func (h *Handlers) standbyWarnings(snap *state.Snapshot) (out []string) {
	warn := func(format string, args ...any) { out = append(out, fmt.Sprintf(format, args...)) }
	c, answers := snap.BackupConfig(), h.presence(snap)
	started, _ := engine.TimeOf(c.Recovery.RunID)
	if h.cfg.Now().UnixNano() <= overdueAfter(c.Settings, started) {
		warn("The original cluster has not missed a backup, so it may still run. Make sure that it is off, or both clusters will run the same jobs.")
	}
	if c.Settings.Disabled {
		warn("Backups are turned off, so the address may have a newer backup, and the original can go on writing there.")
	}
	if c.Recovery.At < started.UnixNano() {
		warn("The backup of %s failed to save the state, so jobs and variables are older than the volumes.", day(started.UnixNano()))
	}
	for v, r := range copiedVolumes(snap) {
		starts := present(r)
		if r.Pending() && !c.Settings.Disabled {
			starts = &r.Point
		}
		switch {
		case starts == nil && r.Pending():
			warn("Volume %s has no data here yet, so its jobs wait for its backup. To do without, run: %s", v.Name, skipCommand(snap, v))
		case starts != nil && (starts.ID != r.Point.ID || isBehind(starts.At, c.Recovery.At)):
			warn("Volume %s starts with its data of %s, which is older than the jobs and variables.", v.Name, day(starts.At))
		}
		if !r.Unplaced && !answers(snap.Node(v.NodeID)) {
			warn("Volume %s is on node %s, which does not answer, so its jobs wait. To fetch it elsewhere, run: %s",
				v.Name, v.NodeName, command("volume restore", v.Namespace, "-node", "NODE", nameOf(snap, v)))
		}
	}
	for _, img := range loadedImages(snap) {
		if c.Settings.Disabled && len(img.Holders) == 0 {
			warn("Image %s is on no node yet, so its jobs start only if the address of backups answers.", img)
		}
	}
	return out
}

// opensAsIs reports whether the operator has agreed that a volume starts with the earlier backup that a node has.
func opensAsIs(snap *state.Snapshot, row *backup.Volume) bool {
	r := cmp.Or(snap.BackupConfig(), &backup.Config{}).Recovery
	hasAgreed := r != nil && r.Following != nil && r.Following.AsIs
	return hasAgreed && row.Restore.Phase != backup.Missing && snap.Node(row.Restore.EarlierNodeID) != nil
}

// openAsIs gives up a volume's restore, and opens it on the node that has its earlier backup.
func (r *restorer) openAsIs(ctx context.Context, snap *state.Snapshot, row *backup.Volume) error {
	if a := r.attempts[row.ID]; a != nil {
		a.cancel()
	}
	r.discard(ctx, snap, []*backup.Volume{row})
	v, n := snap.Volume(row.ID), snap.Node(row.Restore.EarlierNodeID)
	path := withPresentPath(snap, v.MovedTo(n)).HostPath
	return r.advance(ctx, row, v, fsm.AdvanceRestore{Phase: backup.Skipped, NodeID: n.ID, HostPath: path, Evals: r.systemEvals(snap, v)})
}

// dropMoved removes the earlier data of the volumes that a standby has just restored on another node.
func (r *restorer) dropMoved(ctx context.Context, targets []*target) {
	snap := r.cfg.Store.Snapshot()
	for _, t := range targets {
		n, row := snap.Node(t.row.Restore.EarlierNodeID), snap.BackupVolume(t.row.ID)
		restored := row != nil && row.Restore != nil && row.Restore.Phase == backup.Restored
		if n == nil || n.ID == t.volume.NodeID || !t.volume.Managed() || !restored {
			continue
		}
		if _, err := r.callNode(ctx, &msg.ClientVolumeRequest{Volume: t.volume.MovedTo(n), Delete: true}); err != nil {
			r.cfg.Logger.Warn("cannot remove the outdated copy of a volume", "volume", t.volume.Name, "node", n.Name, "error", err)
		}
	}
}

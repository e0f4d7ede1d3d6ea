package backups

import (
	"context"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/backup"
)

const (
	// localDays is for how long local copies are kept, if there is room. A database keeps its newest one in any case.
	localDays = 7
	// pruneLimit bounds the wait for a volume that is busy with something else, because the node's other copies wait too.
	pruneLimit = time.Minute
)

// ownerOf returns the volume with an ID, even from the trash, or nil if it is erased.
func ownerOf(snap *state.Snapshot, id string) *model.HostVolume {
	if trashed := snap.TrashedVolume(id); trashed != nil {
		return &trashed.Volume
	}
	return snap.Volume(id)
}

// isBeingRestored reports whether a pending restore reads a local copy of a volume.
func isBeingRestored(snap *state.Snapshot, volumeID string, p backup.Point) bool {
	return seq.Any(snap.BackupVolumes(), func(row *backup.Volume) bool {
		return row.Restore.Pending() && row.Restore.Source == volumeID && row.Restore.Point.ID == p.ID
	})
}

// localToKeep returns the local copies of a record that have neither expired nor been left behind by their volume.
func (h *Handlers) localToKeep(snap *state.Snapshot, row *backup.Volume) (keep []backup.Point) {
	v := ownerOf(snap, row.ID)
	if v == nil {
		return nil
	}
	points := row.LocalOf(v).Points
	retention := backup.Retention{Hours: localDays * 24, Daily: localDays}
	horizon := h.cfg.Now().Add(-localDays * 24 * time.Hour).UnixNano()
	inDoubt := h.cfg.TimeInDoubt != nil && h.cfg.TimeInDoubt()
	for i, retained := range retention.Select(seq.Map(points, func(p backup.Point) int64 { return p.At }), time.UTC) {
		isFresh := retained && points[i].At > horizon
		isOnlyProtection := i == 0 && isCopiedDaily(snap, v)
		if isFresh || inDoubt || isOnlyProtection || isBeingRestored(snap, row.ID, points[i]) {
			keep = append(keep, points[i])
		}
	}
	return keep
}

// isUntidy reports whether a record names local copies that are to go.
func (h *Handlers) isUntidy(snap *state.Snapshot, row *backup.Volume) bool {
	return row.NamesLocal() && (ownerOf(snap, row.ID) == nil || len(h.localToKeep(snap, row)) < len(row.LocalPoints()))
}

// tidyLocal removes what a volume's node has beyond the local copies to keep, and the record of a volume that is erased.
func (h *Handlers) tidyLocal(ctx context.Context, snap *state.Snapshot, volumeID string) error {
	row := snap.BackupVolume(volumeID)
	if row == nil {
		return nil
	}
	if row.Local != nil && snap.Node(row.Local.NodeID) != nil {
		if !h.presence(snap)(snap.Node(row.Local.NodeID)) {
			return nil
		}
		if err := h.pruneLocal(ctx, row, h.localToKeep(snap, row), false); err != nil || ownerOf(snap, volumeID) != nil {
			return err
		}
	}
	_, err := h.writer.Propose(ctx, "", &fsm.RecordLocalCopies{Remove: []string{volumeID}})
	return err
}

// dropOldest removes the oldest local copy on a node, and reports whether it has. It never takes the newest of a volume in use.
func (h *Handlers) dropOldest(ctx context.Context, nodeID string) (dropped bool, err error) {
	snap := h.cfg.Store.Snapshot()
	var from *backup.Volume
	var oldest backup.Point
	for row := range snap.BackupVolumes() {
		for i, p := range row.LocalPoints() {
			isOlder := row.Local.NodeID == nodeID && (from == nil || p.At < oldest.At)
			isNewest := i == 0 && snap.Volume(row.ID) != nil
			if isOlder && !isNewest && !isBeingRestored(snap, row.ID, p) {
				from, oldest = row, p
			}
		}
	}
	if from == nil {
		return false, nil
	}
	err = h.pruneLocal(ctx, from, seq.Select(from.Local.Points, func(p backup.Point) bool { return p.ID != oldest.ID }), true)
	return err == nil, err
}

// pruneLocal has a node keep only some copies of a volume, and records those that it then has. With resume, the node also keeps
// what a copy that is tried again can use.
func (h *Handlers) pruneLocal(ctx context.Context, row *backup.Volume, keep []backup.Point, resume bool) error {
	local := *row.Local
	start := &msg.CopyStart{NodeID: local.NodeID, Op: msg.CopyLocalPrune, Volume: model.HostVolume{ID: row.ID, Name: row.Name}, Resume: resume}
	start.Keep = seq.Map(keep, func(p backup.Point) string { return p.ID })
	limited, cancel := context.WithTimeout(ctx, pruneLimit)
	defer cancel()
	result, err := h.orderNode(limited, start)
	if err != nil {
		return plainly(row.NodeName, err)
	}
	local.Points = seq.Select(keep, func(p backup.Point) bool { return slices.Contains(result.Kept, p.ID) })
	if len(local.Points) < len(row.Local.Points) {
		_, err = h.writer.Propose(ctx, "", &fsm.RecordLocalCopies{Put: []backup.Local{local}})
	}
	return err
}

package consensus

import (
	"context"
	"time"

	"github.com/hashicorp/raft"
)

// A restarted server must replay the log since its last snapshot before it is usable. The length of the log
// decides how long that takes, and a server that is killed repeatedly must not fall further behind each time. So
// the need for a snapshot is checked every few seconds, not minutes. The cost of a snapshot grows with the state,
// so a large state waits for more entries.
//
//	entries until the next snapshot = max(SnapshotEntries, bytes of the last / snapshotEntryBytes)
//
// Loading snapshotEntryBytes of state takes about as long as applying one entry.
const snapshotEntryBytes = 2 << 10

// entriesFor returns how many entries trigger the next snapshot, given the size of the last one.
func (t Timing) entriesFor(bytes int64) uint64 {
	return max(t.SnapshotEntries, uint64(max(bytes, 0))/snapshotEntryBytes)
}

// size returns the size of the newest snapshot on disk, or 0 if there is none.
func (h *Host) size() int64 {
	list, err := h.store.snapshots.List()
	if err != nil || len(list) == 0 {
		return 0 // Raft reports the error when it needs the snapshots
	}
	return list[0].Size
}

// pace compacts the log and adjusts the snapshot threshold to the size of the state, until ctx is done.
func (h *Host) pace(ctx context.Context) {
	tick := time.NewTicker(h.cfg.Timing.SnapshotInterval)
	defer tick.Stop()
	look := time.NewTicker(compactInterval)
	defer look.Stop()
	seen := int64(0)
	c := compactor{Host: h}
	for {
		select {
		case <-tick.C:
		case <-look.C:
			c.compact(ctx)
			continue
		case order := <-h.cuts:
			order.done <- c.snapshotAndCut(ctx, order.upTo)
			continue
		case <-ctx.Done():
			return
		}
		size := h.adapter.saved.Load()
		if size == seen {
			continue
		}
		seen = size
		rc := h.raft.ReloadableConfig()
		rc.SnapshotThreshold = h.cfg.Timing.entriesFor(size)
		if h.reload(rc) {
			h.cfg.Logger.Debug("adjusted the snapshot threshold to the size of the state", "bytes", size, "entries", rc.SnapshotThreshold)
		}
	}
}

func (h *Host) reload(rc raft.ReloadableConfig) bool {
	if err := h.raft.ReloadConfig(rc); err != nil {
		h.cfg.Logger.Warn("cannot adjust the snapshot threshold", "error", err)
		return false
	}
	return true
}

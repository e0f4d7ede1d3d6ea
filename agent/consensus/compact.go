package consensus

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/consensus/diskspace"
	"github.com/steppe-project/steppe/agent/consensus/segments"
)

const (
	// compactInterval is how often the size of the log is checked.
	compactInterval = 500 * time.Millisecond
	// compactRetry is the pause after a failed snapshot, because each attempt may fill the disk.
	compactRetry = 30 * time.Second
	// logGrowth triggers compaction: the log is compacted when it is this many times the size that is retained for
	// followers.
	logGrowth = 3
	// On a small file system a segment takes 1/diskShare of its size, but at least minUnit bytes.
	diskShare = 32
	minUnit   = 1 << 20
	// quietDeletes is how many bytes may be deleted from the state between two checks for it to count as idle.
	quietDeletes = 64 << 10
)

// logUnit returns the size of one segment file of the log. A snapshot is worth taking only if it frees at least that much space.
func logUnit(space *diskspace.Space) int64 {
	return min(segments.DefaultBytes, max(space.Total()/diskShare, minUnit))
}

// compactor limits the size of the log and the snapshots in bytes. Raft itself limits only the number of entries.
type compactor struct {
	*Host
	seen, tried, saved int64 // Config.Deleted at the last check, the last attempt and the last successful snapshot
	retry              time.Time
}

// compact takes a snapshot if that would free space: when the log has outgrown the state, the state has shrunk, or
// the disk is nearly full.
func (c *compactor) compact(ctx context.Context) {
	if c.store.files == nil || c.Leadership().Addr == "" || c.Hung() != nil {
		return
	}
	unit := logUnit(c.store.space)
	deleted := int64(0)
	if c.cfg.Deleted != nil {
		deleted = c.cfg.Deleted()
	}
	quiet := deleted-c.seen < quietDeletes
	c.seen = deleted
	if time.Now().Before(c.retry) && (!quiet || deleted-c.tried < unit) {
		return
	}
	newest, older := c.sizes()
	keep := max(unit, newest) // keep no more log than the snapshot's size: past that, the snapshot is faster
	if c.Space().Level != diskspace.Ample {
		keep = 0
	}
	upTo := excess(c.store.files.Full(), c.adapter.applied.Load(), keep)
	shrunk := quiet && newest > unit && deleted-c.saved > newest/2 || older > 2*newest+unit
	if upTo == 0 && !shrunk {
		return
	}
	c.tried, c.retry = deleted, time.Time{}
	err := c.snapshotAndCut(ctx, upTo)
	switch {
	case err == nil:
		c.saved = deleted
	case ctx.Err() == nil && c.Space().Level != diskspace.Ample && c.dropOlderSnapshot():
	default:
		c.retry = time.Now().Add(compactRetry) // Raft has already logged the error
	}
}

// excess returns the index of the last entry to remove so that about keep bytes of full segments remain. It
// returns 0 while they hold less than logGrowth times keep.
func excess(full []segments.Segment, applied uint64, keep int64) (upTo uint64) {
	total := int64(0)
	for _, seg := range slices.Backward(full) {
		if upTo == 0 && total >= keep && seg.Last < applied {
			upTo = seg.Last
		}
		total += seg.Bytes
	}
	if total < logGrowth*keep {
		return 0
	}
	return upTo
}

// sizes returns the sizes of the two newest snapshots, 0 for one that does not exist.
func (c *compactor) sizes() (newest, older int64) {
	list, _ := c.store.snapshots.List() // raft logs a failure
	if len(list) > 0 {
		newest = list[0].Size
	}
	if len(list) > 1 {
		older = list[1].Size
	}
	return newest, older
}

// snapshotAndCut makes Raft take a snapshot and remove the log entries up to index upTo.
func (c *compactor) snapshotAndCut(ctx context.Context, upTo uint64) error {
	rc := c.raft.ReloadableConfig()
	defer c.reload(rc)
	if upTo > 0 {
		rc.TrailingLogs = min(rc.TrailingLogs, c.raft.LastIndex()-upTo)
		c.reload(rc)
	}
	_, err := c.snapshot(ctx)
	return err
}

// cut is an order to the compactor.
type cut struct {
	upTo uint64
	done chan error
}

// CutLog takes a snapshot, and removes the log up to an index that this server has applied. Then neither this server nor one that
// it leads reads those entries again.
func (h *Host) CutLog(ctx context.Context, upTo uint64) error {
	if first, err := h.store.logs.FirstIndex(); err != nil || first == 0 || first > upTo {
		return err // Raft takes no further snapshot of a state that it has just loaded
	}
	order := cut{upTo, make(chan error, 1)}
	select {
	case h.cuts <- order:
		return <-order.done
	case <-ctx.Done():
		return ctx.Err()
	}
}

// dropOlderSnapshot deletes the older snapshot to free space for the next one, provided that the newest one is
// intact.
func (c *compactor) dropOlderSnapshot() bool {
	list, err := c.store.snapshots.List()
	if err != nil || len(list) < 2 {
		return false
	}
	_, state, err := c.store.snapshots.Open(list[0].ID) // verifies the checksum
	if err != nil || state.Close() != nil {
		return false
	}
	err = os.RemoveAll(filepath.Join(c.cfg.Dir, snapshotsDir, list[1].ID))
	c.cfg.Logger.Warn("the disk has no room for a third snapshot: removing the oldest", "snapshot", list[1].ID, "error", err)
	return err == nil
}

package consensus

import (
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/steppe-project/steppe/model"
)

// contiguousLog keeps the log without gaps and in step with Raft's memory. It avoids four
// traps of hashicorp/raft:
//
//   - After installing a snapshot, Raft deletes the whole log but keeps its old last index.
//     So entries after the snapshot stay.
//   - Raft panics when it applies across a gap, at every start. So an entry is written only
//     if all earlier ones are stored or applied. Otherwise the server ends, its log unchanged.
//   - After truncating a conflicting suffix, Raft keeps its old last index even if the new
//     entries could not be written (full disk). It would refuse all later entries, so the
//     server ends. The next start reads the true index.
//   - Raft refuses a message with entries that are already compacted here. Trim removes them.
type contiguousLog struct {
	raft.LogStore
	Snapshots raft.SnapshotStore
	// Covered is the index of the newest snapshot at start.
	Covered uint64
	// Fatal stops the server. It must not block.
	Fatal func(error)

	raft       atomic.Pointer[raft.Raft] // nil until Raft has started
	cut        atomic.Bool               // the log's tail was truncated and nothing has been written since
	installing atomic.Uint64             // last index of the snapshot that is being installed, or 0
}

// Use sets the Raft that writes the log.
func (g *contiguousLog) Use(r *raft.Raft) { g.raft.Store(r) }

// Installing sets the index of the snapshot that Raft is installing; 0 when it is done.
func (g *contiguousLog) Installing(index uint64) { g.installing.Store(index) }

// applied returns the index of the last entry that was applied or is covered by a loaded snapshot.
func (g *contiguousLog) applied() uint64 {
	if r := g.raft.Load(); r != nil {
		return r.AppliedIndex()
	}
	return g.Covered
}

// IsMonotonic implements raft.MonotonicLogStore. It makes Raft delete the entries that an installed snapshot
// covers, instead of leaving a gap in the log.
func (g *contiguousLog) IsMonotonic() bool { return true }

// StoreLog implements raft.LogStore.
func (g *contiguousLog) StoreLog(l *raft.Log) error { return g.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore.
func (g *contiguousLog) StoreLogs(logs []*raft.Log) error {
	if len(logs) == 0 {
		return nil
	}
	last, err := g.LastIndex()
	if err != nil {
		return err
	}
	if next := logs[0].Index; next > last+1 {
		if err := g.skipGap(last, next); err != nil {
			return err
		}
	}
	err = g.LogStore.StoreLogs(logs)
	switch {
	case err == nil:
		g.cut.Store(false)
	case g.cut.Load():
		g.Fatal(fmt.Errorf("cannot write the leader's entries after removing the conflicting ones from the log; restart this server: %w", err))
	}
	return err
}

// skipGap empties the log before an entry is written that would leave a gap. It is a fatal error if the entries in
// the gap have not been applied.
func (g *contiguousLog) skipGap(last, next uint64) error {
	if applied := g.applied(); next > applied+1 {
		err := fmt.Errorf("entry %d was not written: the log ends at %d, and the applied state at %d; start this server again", next, last, applied)
		g.Fatal(err)
		return err
	}
	first, err := g.FirstIndex()
	if err != nil || first == 0 {
		return err
	}
	return g.LogStore.DeleteRange(first, last)
}

// DeleteRange implements raft.LogStore.
func (g *contiguousLog) DeleteRange(from, to uint64) error {
	if end := g.installing.Load(); end > 0 {
		to = min(to, end)
	}
	if from > to {
		return nil
	}
	if last, err := g.LastIndex(); err != nil {
		return err
	} else if g.installing.Load() == 0 && to >= last {
		g.cut.Store(true)
	}
	return g.LogStore.DeleteRange(from, to)
}

// Begins returns the log's first index or, if the log is empty, the next index. All earlier entries have been
// applied.
func (g *contiguousLog) Begins() (uint64, error) {
	first, err := g.FirstIndex()
	if err != nil || first > 0 {
		return first, err
	}
	return g.applied() + 1, nil
}

// snapshotTerm returns the term of the snapshot that ends at index, or 0 if there is none.
func (g *contiguousLog) snapshotTerm(index uint64) uint64 {
	list, err := g.Snapshots.List()
	if err != nil {
		return 0 // Raft reports the error when it needs the snapshots
	}
	for _, meta := range list {
		if meta.Index == index {
			return meta.Term
		}
	}
	return 0
}

// Has reports whether the log and the state already cover a leader's snapshot with this index and term.
func (g *contiguousLog) Has(index, term uint64) bool {
	var l raft.Log
	if err := g.GetLog(index, &l); err == nil {
		return l.Term == term
	}
	if index > g.applied() {
		return false
	}
	ours := g.snapshotTerm(index)
	return ours == 0 || ours == term
}

// dropCovered cleans up after a crash during the installation of a snapshot. It removes
// the covered entries of a log that ends before the snapshot or conflicts with it.
func dropCovered(logs raft.LogStore, snapshots raft.SnapshotStore) error {
	list, err := snapshots.List()
	if err != nil || len(list) == 0 {
		return err
	}
	newest := list[0]
	first, err1 := logs.FirstIndex()
	last, err2 := logs.LastIndex()
	if err := errors.Join(err1, err2); err != nil || last == 0 || first > newest.Index {
		return err
	}
	if last >= newest.Index {
		var l raft.Log
		if err := logs.GetLog(newest.Index, &l); err != nil || l.Term == newest.Term {
			return err
		}
	}
	return logs.DeleteRange(first, min(last, newest.Index))
}

// trimApplied removes from a leader's message the entries that are applied and compacted here.
// first is the log's first index. termAt gives the term of the snapshot at an index, 0 if unknown.
//
// Without trimming, the follower would fail to find those entries and reject the message. The leader would then back off
// forever, or resend its snapshot. The entries are committed, so they need not be compared. The one exception returns an error:
// a snapshot was restored here, and the leader changed before any other server got it.
func trimApplied(req *raft.AppendEntriesRequest, first uint64, termAt func(index uint64) uint64) (*raft.AppendEntriesRequest, error) {
	end := req.PrevLogEntry + uint64(len(req.Entries))
	short := *req
	// Raft would otherwise commit everything in the local log up to that index, but local entries beyond the end
	// of this message may come from another leader.
	short.LeaderCommitIndex = min(req.LeaderCommitIndex, end)
	if end == 0 || req.PrevLogEntry >= first {
		return &short, nil
	}
	theirs := req.PrevLogTerm
	covered := first - 1
	for len(short.Entries) > 0 && short.Entries[0].Index <= covered {
		theirs, short.Entries = short.Entries[0].Term, short.Entries[1:]
	}
	if end >= covered && covered > 0 {
		if ours := termAt(covered); ours != 0 && ours != theirs {
			return nil, model.Errorf(model.CodeConflict, "this server restored a snapshot that the others never got (entry %d is of term %d, not %d): "+
				"run steppe reset on its machine, then join it again", covered, ours, theirs)
		}
	}
	short.PrevLogEntry, short.PrevLogTerm = 0, 0 // makes Raft skip the consistency check
	return &short, nil
}

// Trim returns a leader's message in a form that this server's Raft accepts.
func (g *contiguousLog) Trim(req *raft.AppendEntriesRequest) (*raft.AppendEntriesRequest, error) {
	if r := g.raft.Load(); r != nil && req.Term < r.CurrentTerm() {
		return req, nil // Raft itself rejects a leader of an earlier term
	}
	first, err := g.Begins()
	if err != nil {
		return req, nil // Raft will hit the same error and report it
	}
	return trimApplied(req, first, g.snapshotTerm)
}

// This file keeps a server's log without gaps, and as raft has it in memory,
// whatever a leader sends it again.
//
// Contract and invariants:
//
//   - What follows an installed snapshot stays in the log. Raft removes the whole log
//     then, but goes on with the last index that it had.
//   - An entry is not written unless all before it are in the log or applied: raft
//     would panic when it applies, and so would the next start. The server ends, with
//     its log as it was.
//   - Raft goes on with the last index that it had also when it has cut off what another
//     leader has other entries for, and these cannot be written, as when the disk is full:
//     it would refuse all that follows. The server ends, and its next start knows better.
//   - What was applied here and is not in the log any more is taken out of a leader's
//     messages (Trim): raft would refuse them.
//
// Example:
//
//	logs := &contiguousLog{LogStore: files, Snapshots: snapshots, Covered: covered, Fatal: fatal}
//	r, err := raft.NewRaft(conf, machine, logs, votes, snapshots, transport)
//	logs.Use(r)

package consensus

import (
	"errors"
	"fmt"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// contiguousLog is a raft.LogStore and raft.MonotonicLogStore.
type contiguousLog struct {
	raft.LogStore
	Snapshots raft.SnapshotStore
	// Covered is what the newest snapshot had when raft began.
	Covered uint64
	// Fatal is told, and must not block, why the server must end.
	Fatal func(error)

	raft       atomic.Pointer[raft.Raft] // nil until it runs
	cut        atomic.Bool               // the end was removed, and nothing written since
	installing atomic.Uint64             // where the snapshot ends that is being installed, 0 for none
}

// Use tells who writes the log.
func (g *contiguousLog) Use(r *raft.Raft) { g.raft.Store(r) }

// Installing tells where the snapshot ends that raft is given to install, 0 when it has
// answered.
func (g *contiguousLog) Installing(index uint64) { g.installing.Store(index) }

// applied is the last entry that was applied, or that a loaded snapshot has.
func (g *contiguousLog) applied() uint64 {
	if r := g.raft.Load(); r != nil {
		return r.AppliedIndex()
	}
	return g.Covered
}

// IsMonotonic implements raft.MonotonicLogStore: raft removes what an installed snapshot
// has, instead of leaving a gap behind it.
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
		if err := g.leap(last, next); err != nil {
			return err
		}
	}
	err = g.LogStore.StoreLogs(logs)
	switch {
	case err == nil:
		g.cut.Store(false)
	case g.cut.Load():
		g.Fatal(fmt.Errorf("entries of this log were removed for the leader's, and these cannot be written; start this server again: %w", err))
	}
	return err
}

// leap prepares for an entry that does not follow the last one: what is between must
// have been applied, and what is before is of no use any more.
func (g *contiguousLog) leap(last, next uint64) error {
	if applied := g.applied(); next > applied+1 {
		err := fmt.Errorf("entry %d was not written: the log ends at %d, and what is applied at %d; start this server again", next, last, applied)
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

// Begins is the first entry that the log has, or will have when it is empty: what is
// before was applied.
func (g *contiguousLog) Begins() (uint64, error) {
	first, err := g.FirstIndex()
	if err != nil || first > 0 {
		return first, err
	}
	return g.applied() + 1, nil
}

// snapshotTerm is the term of the entry that a snapshot ends with, 0 when there is no
// snapshot that ends there.
func (g *contiguousLog) snapshotTerm(index uint64) uint64 {
	list, err := g.Snapshots.List()
	if err != nil {
		return 0 // raft says it when it has to read them
	}
	for _, meta := range list {
		if meta.Index == index {
			return meta.Term
		}
	}
	return 0
}

// Has tells whether log and state have all that a leader's snapshot has, which ends
// with an entry of an index and term.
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

// dropCovered removes entries that a crash left when raft had installed a snapshot:
// those of a log that ends before it, and those of another past than the snapshot's.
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

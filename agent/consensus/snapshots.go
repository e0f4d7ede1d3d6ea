package consensus

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/steppe-project/steppe/agent/consensus/diskspace"
	"github.com/steppe-project/steppe/internal/durable"
)

// File names in Config.Dir.
const (
	snapshotsDir = "snapshots" // chosen by Raft
	tmpSuffix    = ".tmp"      // Raft's suffix for a snapshot that is being written
	stateFile    = "state.bin" // Raft's data file in a snapshot
	spoolPrefix  = "restore-"  // an operator's snapshot while it is being verified
)

// unsynced is how many bytes of a snapshot may be written between fsyncs. Without a limit, an fsync of the log
// could have to wait for the whole snapshot to be flushed.
const unsynced = 4 << 20

// A snapshot leaves 1/spareShare of the free and reserved space for the log, but at most maxSpare. Otherwise an oversized snapshot would
// fill the disk, and block the purges that are needed to shrink the state.
const (
	spareShare = 8
	maxSpare   = 32 << 20
)

// closingBytes is the room that a snapshot needs at its end, for buffered data and its description.
const closingBytes = 32 << 10

// durableSnapshots makes the directory entries of a snapshot's files durable before the snapshot is renamed into
// place. Otherwise a power loss could leave an empty snapshot after the log has been compacted.
type durableSnapshots struct {
	raft.SnapshotStore
	dir   string
	space *diskspace.Space
	fatal func(error)
}

// snapshotSink writes one snapshot. If the disk is full, it draws on the reserve. If Close fails,
// it deletes the snapshot, because Raft's sink may already have renamed it into place. The next start would then load a state
// that the cluster never had, such as an operator's snapshot whose restore failed.
type snapshotSink struct {
	raft.SnapshotSink
	store durableSnapshots
	dirty int   // bytes since the last sync
	spare int64 // bytes that must stay free on the disk
}

// Close implements raft.SnapshotSink.
func (s *snapshotSink) Close() error {
	err := s.SnapshotSink.Close()
	if err == nil {
		return nil
	}
	path := filepath.Join(s.store.dir, s.ID())
	if rerr := errors.Join(os.RemoveAll(path), os.RemoveAll(path+tmpSuffix), durable.SyncDir(s.store.dir)); rerr != nil {
		s.store.fatal(fmt.Errorf("a snapshot failed and cannot be removed; repair the disk and remove %s, then restart this server: %w", path, rerr))
		return errors.Join(err, rerr)
	}
	return err
}

// Cancel implements raft.SnapshotSink. Raft's sink leaves its files behind if it cannot flush them, which would
// keep a full disk full, so they are removed here.
func (s *snapshotSink) Cancel() error {
	return errors.Join(s.SnapshotSink.Cancel(), os.RemoveAll(filepath.Join(s.store.dir, s.ID()+tmpSuffix)))
}

// Write implements raft.SnapshotSink.
func (s *snapshotSink) Write(p []byte) (int, error) {
	space, size := s.store.space, int64(len(p))
	free := space.Free()
	if free+space.Status().HeldBytes-size < s.spare {
		space.HandleNoSpace(0)
		return 0, fmt.Errorf("the snapshot does not fit into %s: %w", s.store.dir, syscall.ENOSPC)
	}
	if free < size+closingBytes { // Raft's sink cannot repeat a write that has failed
		space.HandleNoSpace(size)
	}
	n, err := s.SnapshotSink.Write(p)
	s.dirty += n
	if err == nil && s.dirty >= unsynced {
		s.dirty, err = 0, durable.Sync(filepath.Join(s.store.dir, s.ID()+tmpSuffix, stateFile))
	}
	if durable.OutOfSpace(err) {
		space.HandleNoSpace(0)
	}
	return n, err
}

// Create implements raft.SnapshotStore.
func (s durableSnapshots) Create(version raft.SnapshotVersion, index, term uint64, conf raft.Configuration,
	confIndex uint64, trans raft.Transport) (raft.SnapshotSink, error) {
	sink, err := s.SnapshotStore.Create(version, index, term, conf, confIndex, trans)
	if durable.OutOfSpace(err) && s.space.HandleNoSpace(0) {
		sink, err = s.SnapshotStore.Create(version, index, term, conf, confIndex, trans)
	}
	if err != nil {
		return nil, err
	}
	if err := durable.SyncDir(filepath.Join(s.dir, sink.ID()+tmpSuffix)); err != nil {
		return nil, errors.Join(fmt.Errorf("create a snapshot: %w", err), sink.Cancel())
	}
	room := s.space.Free() + s.space.Status().HeldBytes
	return &snapshotSink{SnapshotSink: sink, store: s, spare: min(room/spareShare, maxSpare)}, nil
}

// openSnapshots opens or creates the snapshot store in dir, and removes temporary files left by a crash. covered
// is the index of the newest snapshot, or 0.
func openSnapshots(dir string, space *diskspace.Space, logger hclog.Logger, fatal func(error)) (snaps raft.SnapshotStore, covered uint64, err error) {
	below := filepath.Join(dir, snapshotsDir)
	if err := durable.MkdirAll(below, 0o700); err != nil {
		return nil, 0, err
	}
	if err := errors.Join(removeLeftovers(dir, spoolPrefix, ""), removeLeftovers(below, "", tmpSuffix)); err != nil {
		return nil, 0, err
	}
	files, err := raft.NewFileSnapshotStoreWithLogger(dir, retainSnapshots, logger)
	if err != nil {
		return nil, 0, err
	}
	kept, err := files.List()
	if err != nil {
		return nil, 0, err
	}
	if len(kept) > 0 {
		covered = kept[0].Index
	}
	return durableSnapshots{files, below, space, fatal}, covered, nil
}

// removeLeftovers removes the entries of dir whose names have this prefix and suffix.
func removeLeftovers(dir, prefix, suffix string) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	var errs []error
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), prefix) && strings.HasSuffix(e.Name(), suffix) {
			if err := os.RemoveAll(filepath.Join(dir, e.Name())); err != nil && !errors.Is(err, fs.ErrNotExist) {
				errs = append(errs, err)
			}
		}
	}
	return errors.Join(errs...)
}

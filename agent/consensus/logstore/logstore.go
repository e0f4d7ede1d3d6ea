// Package logstore opens a server's Raft log with the configured backend, WAL or BoltDB. If the existing log uses the other
// backend, it is migrated.
//
// Contract and invariants:
//
//   - Open reads the whole log. A log that is damaged, or shorter than its tail mark, is
//     refused and stays as it is.
//   - A migration is all or nothing. The next Open finishes it, or goes back if the choice
//     has changed again.
//   - While both backends exist, they hold the same log: Open returns only after the removal
//     of the other one is durable.
//
// Example:
//
//	store, err := logstore.Open(logstore.Config{Dir: dir, Backend: logstore.BoltDB, Tail: tail, Bytes: size, Logger: logger})
package logstore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/steppe-project/steppe/agent/consensus/checksum"
	"github.com/steppe-project/steppe/agent/consensus/segments"
	"github.com/steppe-project/steppe/internal/durable"
)

// The backends.
const (
	WAL    = "wal"    // raft-wal segments in the directory log
	BoltDB = "boltdb" // raft-boltdb in the file log.db
)

// KeyCluster holds the cluster's name in the stable store.
const KeyCluster = "cluster"

// stableKeys lists all keys of the stable store, whose interface has no way to enumerate them.
var stableKeys = []string{checksum.KeyTerm, checksum.KeyVoteTerm, checksum.KeyCandidate, KeyCluster}

// tmpSuffix is appended to the name of a log while it is being built or removed.
const tmpSuffix = ".new"

// Store is an open log with term and vote. Get returns nil for a key that was never set.
type Store interface {
	raft.LogStore
	raft.StableStore
	// Full divides the log into ranges of about Config.Bytes, oldest first, and omits the range that is still
	// growing.
	Full() []segments.Segment
	Close() error
}

// Config says which log to open.
type Config struct {
	Dir string
	// Backend is WAL or BoltDB. Empty keeps the backend that Dir has; a new log is WAL.
	Backend string
	// Tail records how far the log has been written, to detect lost writes. Covered is the index of the newest
	// snapshot.
	Tail    checksum.Tail
	Covered uint64
	// Bytes is the size of a segment.
	Bytes  int
	Logger hclog.Logger
}

func (c Config) path(backend string) string {
	if backend == BoltDB {
		return filepath.Join(c.Dir, "log.db")
	}
	return filepath.Join(c.Dir, "log")
}

// Open opens or creates the log. Each step of a migration is durable before the next:
//
//	copy to NEW.new ─► compare ─► rename to NEW ─► verify NEW ─► rename OLD to OLD.new ─► remove it
func Open(c Config) (Store, error) {
	has, err := c.existing()
	if err != nil {
		return nil, err
	}
	want, other := WAL, BoltDB
	if c.Backend == BoltDB || c.Backend == "" && has[BoltDB] && !has[WAL] {
		want, other = BoltDB, WAL
	}
	switch {
	case has[want]:
	case has[other]:
		err = c.migrate(other, want)
	case want == BoltDB: // create it atomically: bbolt cannot open a file that a crash left half created
		err = c.build(want, func(Store) error { return c.Tail.CheckLast(0, c.Covered) })
	default:
		err = durable.MkdirAll(c.path(want), 0o700)
	}
	if err != nil {
		return nil, err
	}
	s, err := c.open(want)
	if err != nil || !has[other] {
		return s, err
	}
	if err = os.Rename(c.path(other), c.path(other)+tmpSuffix); err == nil {
		err = c.sweep()
	}
	if err != nil {
		return nil, errors.Join(err, s.Close())
	}
	c.Logger.Info("migrated the log to another backend", "from", other, "to", want, "path", c.path(want))
	return s, nil
}

// existing reports which backends have a log in the directory, and removes temporary ones.
func (c Config) existing() (map[string]bool, error) {
	has := map[string]bool{}
	for _, backend := range []string{WAL, BoltDB} {
		_, err := os.Lstat(c.path(backend))
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
		has[backend] = err == nil
	}
	return has, c.sweep()
}

// sweep makes earlier renames durable, including those of a process that was killed, and removes temporary logs.
func (c Config) sweep() error {
	if err := durable.SyncDir(c.Dir); err != nil {
		return err
	}
	return errors.Join(os.RemoveAll(c.path(WAL)+tmpSuffix), os.RemoveAll(c.path(BoltDB)+tmpSuffix))
}

// read opens a log and verifies it. A BoltDB log is opened read-only, because a writable handle walks the pages in
// its own goroutine, where a panic over a damaged page cannot be recovered.
func (c Config) read(backend string) (s Store, err error) {
	if backend == BoltDB {
		s, err = openBolt(c.path(backend), c.Bytes, true)
	} else {
		s, err = segments.Open(c.path(backend), segments.Options{
			Bytes: c.Bytes, Logger: c.Logger, Check: func(last uint64) error { return c.Tail.CheckLast(last, c.Covered) },
		})
	}
	if err != nil {
		return nil, err
	}
	if err := checksum.Guard(func() error { return c.verify(s) }); err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", filepath.Base(c.path(backend)), err), s.Close())
	}
	return s, nil
}

func (c Config) verify(s Store) error {
	for _, key := range stableKeys {
		if _, err := s.Get([]byte(key)); err != nil {
			return err
		}
	}
	if err := (checksum.Log{LogStore: s}).Verify(c.Covered); err != nil {
		return err
	}
	return c.Tail.Check(s, s, c.Covered)
}

// open verifies a log and opens it for writing.
func (c Config) open(backend string) (Store, error) {
	s, err := c.read(backend)
	if err != nil || backend == WAL {
		return s, err
	}
	first, last, err := c.span(s)
	if err := errors.Join(err, s.Close()); err != nil {
		return nil, err
	}
	b, err := openBolt(c.path(backend), c.Bytes, false)
	if err != nil {
		return nil, err
	}
	if err := b.keep(first, last); err != nil {
		return nil, errors.Join(err, b.Close())
	}
	return b, nil
}

// span returns the usable range of a verified log; first > last if it is empty. A BoltDB log from data directory
// format 1 may have a gap that the newest snapshot covers, and the range then starts after it.
func (c Config) span(s Store) (first, last uint64, err error) {
	first, err1 := s.FirstIndex()
	last, err2 := s.LastIndex()
	if err := errors.Join(err1, err2); err != nil || last == 0 || last < c.Covered {
		return last + 1, last, err
	}
	for i := c.Covered; i >= first && i > 0; i-- {
		if err := s.GetLog(i, new(raft.Log)); errors.Is(err, raft.ErrLogNotFound) {
			return i + 1, last, nil
		} else if err != nil {
			return 0, 0, err
		}
	}
	return first, last, nil
}

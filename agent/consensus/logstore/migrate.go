package logstore

import (
	"bytes"
	"errors"
	"fmt"
	"os"

	"github.com/hashicorp/raft"

	"github.com/steppe-project/steppe/agent/consensus/checksum"
	"github.com/steppe-project/steppe/agent/consensus/segments"
	"github.com/steppe-project/steppe/internal/durable"
)

// copyBytes is the approximate batch size for copying the log.
const copyBytes = 4 << 20

// migrate copies the log from one backend to the other. It does not delete the original.
func (c Config) migrate(source, target string) error {
	from, err := c.read(source)
	if err != nil {
		return err
	}
	defer from.Close() // read-only, so a close error does not matter
	first, last, err := c.span(from)
	if err != nil {
		return err
	}
	err = c.build(target, func(to Store) error {
		if err := copyStable(from, to); err != nil {
			return err
		}
		return copyEntries(checksum.Log{LogStore: from}, checksum.Log{LogStore: to}, first, last)
	})
	if err != nil {
		return fmt.Errorf("migrating it to %s failed, and it is unchanged; make room for a second copy, or set raft_logstore's backend to %q: %w",
			target, source, err)
	}
	return nil
}

// build creates a log under a temporary name, and renames it into place once fill has succeeded.
func (c Config) build(backend string, fill func(Store) error) (err error) {
	path := c.path(backend) + tmpSuffix
	var s Store
	if backend == BoltDB {
		s, err = openBolt(path, c.Bytes, false)
	} else if err = durable.MkdirAll(path, 0o700); err == nil {
		s, err = segments.Open(path, segments.Options{Bytes: c.Bytes})
	}
	if err == nil {
		err = errors.Join(fill(s), s.Close())
	}
	if err == nil {
		err = os.Rename(path, c.path(backend))
	}
	if err != nil {
		return errors.Join(err, os.RemoveAll(path))
	}
	return durable.SyncDir(c.Dir)
}

// copyEntries copies log entries, and verifies them by reading them back.
func copyEntries(from, to checksum.Log, first, last uint64) error {
	var batch []*raft.Log
	size := 0
	for i := first; i <= last; i++ {
		l := new(raft.Log)
		if err := from.GetLog(i, l); err != nil {
			return err
		}
		if batch, size = append(batch, l), size+len(l.Data); size < copyBytes && i < last {
			continue
		}
		if err := to.StoreLogs(batch); err != nil {
			return err
		}
		for _, a := range batch {
			var b raft.Log
			if err := to.GetLog(a.Index, &b); err != nil {
				return err
			}
			if a.Term != b.Term || a.Type != b.Type || !bytes.Equal(a.Data, b.Data) || !a.AppendedAt.Equal(b.AppendedAt) {
				return fmt.Errorf("entry %d was copied and reads differently", a.Index)
			}
		}
		batch, size = nil, 0
	}
	return nil
}

// copyStable copies the term, the vote and the cluster's name, and verifies them by reading them back.
func copyStable(from, to Store) error {
	for _, key := range stableKeys {
		value, err := from.Get([]byte(key))
		if err == nil && value != nil {
			err = to.Set([]byte(key), value)
		}
		if err != nil {
			return err
		}
		if back, err := to.Get([]byte(key)); err != nil || !bytes.Equal(back, value) {
			return fmt.Errorf("%s was copied and reads %q, not %q (%v)", key, back, value, err)
		}
	}
	return nil
}

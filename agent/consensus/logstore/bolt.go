package logstore

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"github.com/steppe-project/steppe/agent/consensus/checksum"
	"github.com/steppe-project/steppe/agent/consensus/segments"
)

const (
	// lockTimeout bounds waiting for the file's lock.
	lockTimeout = time.Second
	// entryOverhead is roughly the number of bytes that raft-boltdb stores per entry, in addition to its data.
	entryOverhead = 128
)

// bolt is the BoltDB backend. The file reuses freed pages and never shrinks, so its size does
// not tell the size of the log: bolt counts the entries' bytes.
type bolt struct {
	raft.LogStore
	checksum.Votes // adds checksums to term and vote; bbolt has none on data pages
	close          func() error
	unit           int64

	mu    sync.Mutex
	sizes []segments.Segment // one for each entry, oldest first
}

func openBolt(path string, unit int, readOnly bool) (*bolt, error) {
	if info, err := os.Stat(path); err == nil && info.Size() < int64(4*os.Getpagesize()) {
		return nil, fmt.Errorf("%s is cut off at %d bytes: %w", path, info.Size(), checksum.ErrDamaged)
	}
	var db *raftboltdb.BoltStore
	err := checksum.Guard(func() (err error) {
		db, err = raftboltdb.New(raftboltdb.Options{
			Path: path, MsgpackUseNewTimeFormat: true,
			BoltOptions: &bbolt.Options{Timeout: lockTimeout, ReadOnly: readOnly, NoFreelistSync: true, FreelistType: bbolt.FreelistMapType},
		})
		return err
	})
	if err != nil {
		return nil, err
	}
	return &bolt{LogStore: db, Votes: checksum.Votes{StableStore: db}, close: db.Close, unit: int64(unit)}, nil
}

// keep records the sizes of the entries from first to last, and deletes earlier entries.
func (b *bolt) keep(first, last uint64) error {
	for i := first; i <= last; i++ {
		var l raft.Log
		if err := b.GetLog(i, &l); err != nil {
			return err
		}
		b.count(&l)
	}
	oldest, err := b.FirstIndex()
	if err != nil || oldest == 0 || oldest >= first {
		return err
	}
	return b.DeleteRange(oldest, first-1)
}

func (b *bolt) count(logs ...*raft.Log) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, l := range logs {
		b.sizes = append(b.sizes, segments.Segment{Last: l.Index, Bytes: int64(len(l.Data)) + entryOverhead})
	}
}

// Full implements Store.
func (b *bolt) Full() (full []segments.Segment) {
	b.mu.Lock()
	defer b.mu.Unlock()
	var run segments.Segment
	for _, e := range b.sizes {
		if run.Last, run.Bytes = e.Last, run.Bytes+e.Bytes; run.Bytes >= b.unit {
			full = append(full, run)
			run = segments.Segment{}
		}
	}
	return full
}

// GetLog implements raft.LogStore.
func (b *bolt) GetLog(index uint64, l *raft.Log) error {
	return checksum.Guard(func() error { return b.LogStore.GetLog(index, l) })
}

// StoreLog implements raft.LogStore.
func (b *bolt) StoreLog(l *raft.Log) error { return b.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore.
func (b *bolt) StoreLogs(logs []*raft.Log) error {
	if err := checksum.Guard(func() error { return b.LogStore.StoreLogs(logs) }); err != nil {
		return err
	}
	b.count(logs...)
	return nil
}

// DeleteRange implements raft.LogStore.
func (b *bolt) DeleteRange(from, to uint64) error {
	if err := checksum.Guard(func() error { return b.LogStore.DeleteRange(from, to) }); err != nil {
		return err
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.sizes = slices.DeleteFunc(b.sizes, func(e segments.Segment) bool { return from <= e.Last && e.Last <= to })
	return nil
}

// Get implements raft.StableStore.
func (b *bolt) Get(key []byte) ([]byte, error) {
	value, err := b.Votes.Get(key)
	if errors.Is(err, raftboltdb.ErrKeyNotFound) {
		return nil, nil
	}
	return value, err
}

// Close implements Store.
func (b *bolt) Close() error { return b.close() }

// Package segments stores a server's Raft log in segment files, using hashicorp/raft-wal. The term and vote are kept in a
// separate file in the same directory.
//
//	dir/meta                 which segments there are, term and vote (meta)
//	dir/<first>-<id>.wal     entries in order, a checksum for each batch; the last
//	                         one is written to, and allocated in advance
//	dir/reserve.*            the next segment and meta file, for a full disk (spares)
//
// Contract and invariants:
//
//   - An entry that StoreLogs returned for is on disk, and so is a value that Set did.
//   - What is damaged or missing is refused at opening, and never a crash; nothing of
//     it is changed. What a crash left of a batch that was not acknowledged is cut off.
//   - Entries have no gaps: one that does not follow the last is refused, and the log
//     stays as it is.
//   - A disk that others fill leaves the log room for at least one more segment.
//   - After a write that failed for want of space the next one finds the log as it was
//     before. After any other failure all writes fail.
//
// Example:
//
//	s, err := segments.Open(dir, segments.Options{Logger: logger})
//	defer s.Close()
//	err = s.StoreLogs(entries)
package segments

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/agent/consensus/checksum"
	"github.com/steppe-project/steppe/internal/durable"
)

// DefaultBytes is the default size of a segment, which is the unit of both preallocation and compaction. Larger
// segments were no faster in measurements.
const DefaultBytes = 16 << 20

// lockTimeout is how long Open waits for an exiting process to release the lock.
const lockTimeout = time.Second

// ErrBusy is returned if another process has the log open.
var ErrBusy = errors.New("the files of the log are in use")

// Options configures a Store. The zero value is valid.
type Options struct {
	// Bytes is the size of a segment. 0 = DefaultBytes.
	Bytes int
	// Check, if set, is called by Open with the log's last index (0 if it is empty) before any file is changed. If
	// it returns an error, Open fails with it.
	Check func(last uint64) error
	// Logger receives raft-wal's log messages.
	Logger hclog.Logger
}

// Store is an open log. It implements raft.LogStore and raft.StableStore.
//
// An append costs one fsync, whereas the BoltDB backend needs two.
type Store struct {
	dir   string
	opts  Options
	lock  *os.File
	meta  *meta
	files *files
	filer *segment.Filer
	// failure is the first error in changing the files. It matters most for background work, where raft-wal only
	// logs errors.
	failure atomic.Pointer[error]

	write  sync.Mutex // serializes changes to the entries
	broken bool       // a write failed, so raft-wal's state in memory cannot be trusted

	mu     sync.RWMutex // write-locked to replace wal or delete its segments
	wal    *wal.WAL
	closed atomic.Bool
}

// Open opens or creates the log in dir, which must exist.
func Open(dir string, opts Options) (*Store, error) {
	opts.Bytes = cmp.Or(opts.Bytes, DefaultBytes)
	if opts.Logger == nil {
		opts.Logger = hclog.NewNullLogger()
	}
	s := &Store{dir: dir, opts: opts}
	var err error
	if s.lock, err = acquire(dir); err != nil {
		return nil, err
	}
	s.files = &files{note: s.note, spares: &spares{dir: dir, segmentBytes: int64(opts.Bytes)}}
	s.filer = segment.NewFiler(dir, s.files)
	if s.meta, err = openMeta(filepath.Join(dir, metaFile), s.files); err == nil {
		err = s.open(opts.Check)
	}
	if err != nil {
		return nil, errors.Join(err, s.lock.Close())
	}
	return s, nil
}

// acquire locks a directory. The kernel releases the lock when the process exits.
func acquire(dir string) (*os.File, error) {
	f, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	for began := time.Now(); ; time.Sleep(10 * time.Millisecond) {
		err = unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
		if err == nil {
			return f, nil
		}
		if !errors.Is(err, unix.EWOULDBLOCK) || time.Since(began) > lockTimeout {
			break
		}
	}
	if errors.Is(err, unix.EWOULDBLOCK) {
		err = ErrBusy
	}
	return nil, errors.Join(fmt.Errorf("lock %s: %w", dir, err), f.Close())
}

// open opens raft-wal on the files. An earlier instance is replaced only after that has succeeded, so that reads
// keep working.
func (s *Store) open(check func(last uint64) error) error {
	s.failure.Store(nil)
	err := checksum.Guard(func() error { return s.repair(check) })
	if err != nil {
		return err
	}
	var fresh *wal.WAL
	err = checksum.Guard(func() (err error) {
		fresh, err = wal.Open(s.dir, wal.WithMetaStore(s.meta), wal.WithSegmentFiler(s.filer),
			wal.WithSegmentSize(s.opts.Bytes), wal.WithLogger(s.opts.Logger))
		return err
	})
	if err != nil {
		return explain(err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	old := s.wal
	s.wal, s.broken = fresh, false
	if old != nil {
		return old.Close()
	}
	return nil
}

// explain wraps errors that mean corruption in ErrDamaged, and leaves I/O errors as they are.
func explain(err error) error {
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("a segment is missing (%w): %w", err, checksum.ErrDamaged)
	case errors.Is(err, wal.ErrCorrupt):
		return fmt.Errorf("%w: %w", err, checksum.ErrDamaged)
	}
	return err
}

// repair fixes the last segment before raft-wal opens it. A crash or a full disk may have left it with a partial
// batch, or full without a successor, in which case raft-wal would reject every entry forever.
func (s *Store) repair(check func(last uint64) error) error {
	if s.meta.fresh() {
		if err := s.orphans(); err != nil {
			return err
		}
	}
	state := s.meta.state()
	var tail *types.SegmentInfo
	last := uint64(0)
	for i := range state.Segments {
		seg := &state.Segments[i]
		if seg.SealTime.IsZero() {
			tail = seg
		} else {
			last = seg.MaxIndex
		}
	}
	var found scan
	if tail != nil {
		var err error
		if found, err = s.scan(tail); err != nil {
			return err
		}
		if found.entries > 0 {
			last = tail.BaseIndex + found.entries - 1
		}
	}
	if check != nil {
		if err := check(last); err != nil {
			return err
		}
	}
	if found.torn {
		if err := s.cut(tail, found.end); err != nil {
			return err
		}
	}
	if found.index == 0 {
		return nil
	}
	next := types.SegmentInfo{
		ID: state.NextSegmentID, BaseIndex: last + 1, MinIndex: last + 1, SizeLimit: uint32(s.opts.Bytes),
		Codec: tail.Codec, CreateTime: time.Now(),
	}
	tail.MaxIndex = last
	tail.IndexStart = uint64(found.index)
	tail.SealTime = time.Now()
	state.Segments = append(state.Segments, next)
	state.NextSegmentID++
	return s.meta.CommitState(state)
}

// orphans returns an error if there are segment files but no meta file, because raft-wal would delete them.
func (s *Store) orphans() error {
	names, err := s.files.ListDir(s.dir)
	if err != nil {
		return err
	}
	for _, name := range names {
		if strings.HasSuffix(name, segmentSuffix) {
			return fmt.Errorf("%s is missing, but there is %s: %w", s.meta.path, name, checksum.ErrDamaged)
		}
	}
	return nil
}

// note records the first error in changing the files, and returns err.
func (s *Store) note(err error) error {
	if err != nil {
		s.failure.CompareAndSwap(nil, &err)
	}
	return err
}

// change runs an operation that modifies the entries. After a failure, raft-wal's state in memory may differ from
// the disk, so it is reopened before the next operation.
func (s *Store) change(do func() error) error {
	s.write.Lock()
	defer s.write.Unlock()
	if s.closed.Load() {
		return wal.ErrClosed
	}
	for again := true; ; again = false {
		if cause := s.failure.Load(); cause != nil {
			if !durable.OutOfSpace(*cause) {
				return *cause
			}
			s.broken = true
		}
		if s.broken {
			if err := s.open(nil); err != nil {
				s.broken = true
				return err
			}
		}
		err := checksum.Guard(do)
		s.broken = err != nil
		if !errors.Is(err, wal.ErrSealed) || !again {
			return err
		}
	}
}

// StoreLog implements raft.LogStore.
func (s *Store) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements raft.LogStore.
func (s *Store) StoreLogs(logs []*raft.Log) error {
	if len(logs) == 0 {
		return nil
	}
	return s.change(func() error {
		last, err := s.wal.LastIndex()
		if err != nil {
			return err
		}
		if last > 0 && logs[0].Index != last+1 {
			return fmt.Errorf("entry %d does not follow the last one, %d", logs[0].Index, last)
		}
		return s.wal.StoreLogs(logs)
	})
}

// DeleteRange implements raft.LogStore. The range must be at the start or the end of the log.
func (s *Store) DeleteRange(from, to uint64) error {
	return s.change(func() error { return s.remove(from, to) })
}

// remove deletes entries while readers are locked out, because raft-wal may close a file that they are reading.
func (s *Store) remove(from, to uint64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.wal.DeleteRange(from, to)
}

// Segment is a full file of the log. Its disk space is freed once its last entry is removed.
type Segment struct {
	Last  uint64
	Bytes int64
}

// Full lists all segments except the one being written, oldest first.
func (s *Store) Full() []Segment {
	var out []Segment
	for _, seg := range s.meta.state().Segments {
		if !seg.SealTime.IsZero() {
			out = append(out, Segment{seg.MaxIndex, max(int64(seg.IndexStart), int64(seg.SizeLimit))})
		}
	}
	return out
}

// FirstIndex implements raft.LogStore.
func (s *Store) FirstIndex() (uint64, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.wal.FirstIndex()
}

// LastIndex implements raft.LogStore.
func (s *Store) LastIndex() (uint64, error) {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return s.wal.LastIndex()
}

// GetLog implements raft.LogStore.
func (s *Store) GetLog(index uint64, l *raft.Log) error {
	s.mu.RLock()
	defer s.mu.RUnlock()
	return checksum.Guard(func() error {
		first, err := s.wal.FirstIndex()
		if err != nil {
			return err
		}
		if index < first { // check here: raft-wal would return deleted entries of the last segment
			return raft.ErrLogNotFound
		}
		return s.wal.GetLog(index, l)
	})
}

// Set implements raft.StableStore.
func (s *Store) Set(key, value []byte) error {
	if s.closed.Load() {
		return wal.ErrClosed
	}
	return s.meta.SetStable(key, value)
}

// Get implements raft.StableStore. It returns nil for a key that was never set.
func (s *Store) Get(key []byte) ([]byte, error) { return s.meta.GetStable(key) }

// SetUint64 implements raft.StableStore.
func (s *Store) SetUint64(key []byte, value uint64) error {
	return s.Set(key, binary.BigEndian.AppendUint64(nil, value))
}

// GetUint64 implements raft.StableStore. It returns 0 for a key that was never set.
func (s *Store) GetUint64(key []byte) (uint64, error) {
	value, err := s.Get(key)
	if err != nil || len(value) == 0 {
		return 0, err
	}
	if len(value) != 8 {
		return 0, fmt.Errorf("%s has %d bytes: %w", key, len(value), checksum.ErrDamaged)
	}
	return binary.BigEndian.Uint64(value), nil
}

// Close closes the files. All data is already on disk.
func (s *Store) Close() error {
	if s.closed.Swap(true) {
		return nil
	}
	s.write.Lock()
	defer s.write.Unlock()
	s.mu.Lock()
	defer s.mu.Unlock()
	return errors.Join(s.wal.Close(), s.lock.Close())
}

package consensus

import (
	"fmt"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/steppe-project/steppe/agent/consensus/checksum"
	"github.com/steppe-project/steppe/agent/consensus/diskspace"
	"github.com/steppe-project/steppe/internal/durable"
)

const (
	// spacePause is the retry interval, while the disk is full, for writes that must not fail.
	spacePause = 250 * time.Millisecond
	// spaceTries is how often one write draws on the reserve. Another process may be quicker to take what was released.
	spaceTries = 4
)

// failStopLog handles write errors of the log. It keeps the last one, because Raft passes on
// only its text.
//
// A full disk is treated as temporary: the reserved disk space is used first, and after that entries are rejected. Any other
// error stops the server. After a failed fsync the kernel drops the data and reports that only once, so later writes could
// build on entries that are not on disk.
type failStopLog struct {
	raft.LogStore
	fatal   func(error)
	space   *diskspace.Space // nil for a log in memory
	last    atomic.Pointer[error]
	stopped atomic.Bool // set once fatal or Stop has been called
	done    chan struct{}
	// Writes tracks the writes in progress.
	Writes pendingWrites
}

// newFailStopLog wraps logs. fatal ends the server and must not block.
func newFailStopLog(logs raft.LogStore, fatal func(error), space *diskspace.Space) *failStopLog {
	return &failStopLog{LogStore: logs, fatal: fatal, space: space, done: make(chan struct{})}
}

// StoreLogs implements raft.LogStore.
func (s *failStopLog) StoreLogs(logs []*raft.Log) error {
	var bytes int64
	for _, l := range logs {
		bytes += int64(len(l.Data))
	}
	if s.space != nil {
		defer s.space.Wrote(bytes)
	}
	return s.try(bytes, func() error { return s.LogStore.StoreLogs(logs) })
}

// StoreLog implements raft.LogStore.
func (s *failStopLog) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

// DeleteRange implements raft.LogStore.
func (s *failStopLog) DeleteRange(from, to uint64) error {
	return s.try(0, func() error { return s.LogStore.DeleteRange(from, to) })
}

// try runs a write of about some bytes. If the disk is full, it draws on the reserve and retries.
func (s *failStopLog) try(bytes int64, write func() error) error {
	defer s.Writes.Begin()()
	err := write()
	for range spaceTries {
		if !durable.OutOfSpace(err) || s.space == nil || !s.space.HandleNoSpace(bytes) {
			break
		}
		err = write()
	}
	return s.note(err)
}

func (s *failStopLog) note(err error) error {
	if err == nil {
		return nil
	}
	s.last.Store(&err)
	if !durable.OutOfSpace(err) && s.stopped.CompareAndSwap(false, true) {
		close(s.done)
		s.fatal(fmt.Errorf("the log cannot be written, and its state on disk is not known; repair the disk, then start this server again: %w", err))
	}
	return err
}

// Why returns the latest write error, or nil if there has been none. Each failure has a new pointer, so callers
// can compare pointers to detect a new one.
func (s *failStopLog) Why() *error { return s.last.Load() }

// voteStore is a stable store whose writes never return an error, because Raft panics when it
// cannot write its term. Writes wait while the disk is full. Any other error ends the calling
// goroutine of Raft, and then the host.
type voteStore struct {
	raft.StableStore
	Log *failStopLog
}

// Set implements raft.StableStore.
func (s voteStore) Set(key, value []byte) error {
	return s.retryWrite(func() error { return s.StableStore.Set(key, value) })
}

// SetUint64 implements raft.StableStore. It skips writing an unchanged term: Raft writes its term at every start,
// in the caller's goroutine, which must not block or exit.
func (s voteStore) SetUint64(key []byte, value uint64) error {
	if string(key) == checksum.KeyTerm && checksum.StoredUint64(s.StableStore, checksum.KeyTerm) == value {
		return nil
	}
	return s.retryWrite(func() error { return s.StableStore.SetUint64(key, value) })
}

// Note writes a key that is not one of Raft's. Unlike Set, it returns errors.
func (s voteStore) Note(key, value []byte) error {
	return s.Log.try(0, func() error { return s.StableStore.Set(key, value) })
}

func (s voteStore) retryWrite(write func() error) error {
	for {
		err := s.Log.try(0, write)
		if err == nil {
			return nil
		}
		select {
		case <-s.Log.done:
			runtime.Goexit()
		case <-time.After(spacePause):
		}
	}
}

// Stop aborts the writes that are waiting for disk space.
func (s *failStopLog) Stop() {
	if s.stopped.CompareAndSwap(false, true) {
		close(s.done)
	}
}

// pendingWrites tracks the age of the writes in progress. It counts ticks instead of time, so that a process that
// was suspended does not conclude that its disk hangs.
type pendingWrites struct {
	mu    sync.Mutex
	ticks int
	began []int // the tick at which each write began, oldest first
}

// Begin records the start of a write. Call end when the write has returned.
func (w *pendingWrites) Begin() (end func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	at := w.ticks
	w.began = append(w.began, at)
	return func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		i := slices.Index(w.began, at)
		w.began = slices.Delete(w.began, i, i+1)
	}
}

// Tick advances the counter and returns the age of the oldest write, in ticks.
func (w *pendingWrites) Tick() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.ticks++
	if len(w.began) == 0 {
		return 0
	}
	return w.ticks - w.began[0]
}

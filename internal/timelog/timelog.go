// Package timelog is an append-only log of timed records in a directory, for history that may be lost but never silently.
//
// Records go into segments whose names hold their times, so a read opens only those that overlap its range. A full segment is
// compressed. Appends are not synced. Whatever is known to be missing is a Gap, which reads return beside the records.
//
// Records keep the order in which they were appended. That is the order of time, except after the clock has stepped back.
// A Log is safe for concurrent use, and starts no goroutine.
package timelog

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/internal/durable"
)

const (
	// MaxRecord is the largest size of a record's data.
	MaxRecord = 64 << 20
	// jitter is how far a record may lie before the previous one without the clock having stepped back. It gets the previous time.
	jitter = 2 * time.Second
	// maxHeadroom is the free space that a log leaves to others, or a sixteenth of a smaller disk. It is well above the mark at
	// which a server refuses work.
	maxHeadroom = 128 << 20
	// keepRecent is how much a log keeps even when the disk is short of space, since it may tell why.
	keepRecent = 24 * time.Hour
	// checkEvery is how many bytes are appended between two looks at the disk.
	checkEvery = 64 << 10
)

// ErrNoSpace is returned by Append while the disk is short of space.
var ErrNoSpace = errors.New("the disk is short of space")

// Options are the limits of a Log.
type Options struct {
	// MaxAge and MaxBytes limit what is kept. The oldest segments go first. Zero is no limit.
	MaxAge   time.Duration
	MaxBytes int64
	// SegmentBytes and SegmentAge say when a segment is compressed. The defaults are 4 MiB, or an eighth of MaxBytes, and 6 hours.
	SegmentBytes int64
	SegmentAge   time.Duration
	// Short reports whether the disk is short of space. The default is DiskShort for the log's directory.
	Short func() bool
}

// Log is an open directory of segments.
type Log struct {
	dir  string
	opts Options

	mu        sync.Mutex
	segments  []segment // in the order of writing; only the last can be open
	file      *os.File  // the open segment, or nil
	gaps      []Gap
	dropping  bool  // the last append failed
	unchecked int64 // bytes appended since the disk was looked at
	closed    bool
}

// Open opens the log in dir, which it creates if need be. A torn end is cut off and becomes a gap.
func Open(dir string, opts Options) (*Log, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	opts.SegmentBytes = cmp.Or(opts.SegmentBytes, min(4<<20, cmp.Or(opts.MaxBytes/8, 4<<20)))
	opts.SegmentAge = cmp.Or(opts.SegmentAge, 6*time.Hour)
	if opts.Short == nil {
		opts.Short = func() bool { return DiskShort(dir) }
	}
	l := &Log{dir: dir, opts: opts, unchecked: checkEvery}
	if err := l.load(); err != nil {
		return nil, fmt.Errorf("open %s: %w", dir, err)
	}
	return l, nil
}

// DiskShort reports whether the disk of dir has so little space that history should give way.
func DiskShort(dir string) bool {
	var st unix.Statfs_t
	if err := unix.Statfs(dir, &st); err != nil {
		return false
	}
	return int64(st.Bavail)*st.Bsize < min(maxHeadroom, int64(st.Blocks)*st.Bsize/16)
}

// Append adds a record. If it fails, the record is lost and its time is part of a gap.
func (l *Log) Append(t time.Time, data []byte) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return os.ErrClosed
	}
	t = t.Round(0)
	err := l.append(t, data)
	if err != nil {
		reason := ReasonWrite
		if errors.Is(err, ErrNoSpace) || durable.OutOfSpace(err) {
			reason = ReasonDiskFull
		}
		l.markGap(Gap{From: t, To: t, Reason: reason}, l.dropping)
	}
	l.dropping = err != nil
	return err
}

func (l *Log) append(t time.Time, data []byte) error {
	if len(data) > MaxRecord {
		return fmt.Errorf("a record of %d bytes is larger than %d", len(data), MaxRecord)
	}
	if l.dropping || l.unchecked >= checkEvery {
		l.unchecked = 0
		if l.giveWay(t) {
			return ErrNoSpace
		}
	}
	if n := len(l.segments); n > 0 {
		s := l.segments[n-1]
		back := s.last.Sub(t)
		switch {
		case back > jitter:
			l.markGap(Gap{From: t, To: s.last, Reason: ReasonClock}, false)
		case back > 0:
			t = s.last
		}
		if l.file != nil && (back > jitter || s.size >= l.opts.SegmentBytes || t.Sub(s.first) >= l.opts.SegmentAge) {
			l.seal()
			l.shrink()
		}
	}
	l.unchecked += int64(headerSize + len(data))
	return l.write(t, data)
}

// Trim applies the limits. The owner calls it about once a minute. Only Trim deletes by age, so that one wrong time deletes nothing.
func (l *Log) Trim(now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return
	}
	if l.file != nil && now.Sub(l.segments[len(l.segments)-1].first) >= l.opts.SegmentAge {
		l.seal()
	}
	if l.opts.MaxAge > 0 {
		l.expire(now.Add(-l.opts.MaxAge))
	}
	l.shrink()
	if l.giveWay(now) {
		l.unchecked = checkEvery
	}
}

// expire deletes the segments and gaps that end before a time. After a wrong clock, they need not be the first.
func (l *Log) expire(oldest time.Time) {
	l.segments = slices.DeleteFunc(l.segments, func(s segment) bool {
		if !s.last.Before(oldest) || l.file != nil && l.file.Name() == l.path(s) {
			return false
		}
		_ = os.Remove(l.path(s))
		return true
	})
	l.expireGaps(oldest)
}

func (l *Log) shrink() {
	for l.opts.MaxBytes > 0 && l.removable() && l.size() > l.opts.MaxBytes {
		l.removeOldest(ReasonSizeLimit)
	}
}

// giveWay deletes old segments while the disk is short of space, and reports whether it still is.
func (l *Log) giveWay(now time.Time) bool {
	for l.opts.Short() {
		if !l.removable() || now.Sub(l.segments[0].last) < keepRecent {
			return true
		}
		l.removeOldest(ReasonGaveWay)
	}
	return false
}

func (l *Log) removable() bool { return len(l.segments) > 1 || len(l.segments) == 1 && l.file == nil }

// removeOldest deletes the first segment. That leaves a gap.
func (l *Log) removeOldest(reason string) {
	s := l.segments[0]
	l.segments = l.segments[1:]
	_ = os.Remove(l.path(s)) // a file that stays is found again by the next Open
	l.markGap(Gap{From: s.first, To: s.last, Reason: reason}, true)
}

func (l *Log) size() (bytes int64) {
	for _, s := range l.segments {
		bytes += s.size
	}
	return bytes
}

// Extent returns the times of the first and the last record that are kept, zero if there is none, and the bytes on disk.
func (l *Log) Extent() (first, last time.Time, bytes int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.segments) == 0 {
		return first, last, 0
	}
	return l.segments[0].first, l.segments[len(l.segments)-1].last, l.size()
}

// Close syncs and closes the open segment. The next Open continues it.
func (l *Log) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.closed = true
	if l.file == nil {
		return nil
	}
	err := errors.Join(l.file.Sync(), l.file.Close())
	l.file = nil
	return err
}

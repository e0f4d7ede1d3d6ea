// Package diskspace reserves space on a server's disk in a file. When the disk is full, it gives that space up in small slices,
// so that operators can still act, and whoever has filled the disk cannot take the reserve too.
//
//	    free < mark (and what of the reserve is missing), or a write failed
//	                                               free and reserve together < mark
//	Ample ───────────────────────────────► Short ──────────────────────► Scarce
//	  ▲                                      │ ▲                            │
//	  └──────────────────────────────────────┘ └────────────────────────────┘
//	     there is room for reserve and mark
//
// Contract and invariants:
//
//   - At the level Short, callers refuse new work. Status updates and stops draw on the reserve.
//   - Half of the reserve goes only to the server's own writes, as they need it. The other half keeps one slice of the disk
//     free, for the rest of the agent.
//   - At the level Scarce, callers accept only deletions.
//   - The reserve is made whole only once there is room for it plus twice the low-water mark, so that the level
//     does not flap.
//   - A file system that cannot preallocate space has no reserve, but the levels still apply.
//
// Example:
//
//	s, err := Open(Config{Dir: dir, Logger: log})
//	go s.Run(ctx)
//	if err := s.Refuse(); err != nil { return err }
package diskspace

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/dustin/go-humanize"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
)

const (
	// DefaultReserve is enough for a snapshot of a few hundred thousand allocations, or for hours of log entries that stop jobs
	// and allocations.
	DefaultReserve = 64 << 20
	// MinReserve is the smallest amount of disk space that may be reserved. It can be too small for the log entry of one large
	// scheduling decision.
	MinReserve = 1 << 20
	// MaxReserve is the largest allowed reserve, since that space is unavailable for anything else.
	MaxReserve = 16 << 30
	// maxShare limits the reserve to 1/maxShare of the file system.
	maxShare = 16
	// markShare sets the low-water mark: 1/markShare of the reserve's size must be free in addition to the
	// reserve.
	markShare = 4
	// The reserve is given up in slices of 1/sliceShare of its size, but at least minSlice bytes.
	sliceShare = 64
	minSlice   = 64 << 10
	// interval is how often the free space is checked. A failed write also triggers a check.
	interval = time.Second

	fileName = "reserve"
)

// Level classifies how much disk space is free.
type Level int32

// The levels, from most to least free space.
const (
	Ample Level = iota
	Short
	Scarce
)

// String names a level.
func (l Level) String() string { return [...]string{"ample", "short", "scarce"}[l] }

// Config configures a Space.
type Config struct {
	// Dir is the directory whose disk is watched. The reserve file is created in it.
	Dir string
	// Reserve is the reserve's size in bytes, MinReserve to MaxReserve; at most a
	// sixteenth of the file system is taken. 0 = DefaultReserve.
	Reserve int64
	Logger  *slog.Logger
}

// Status describes the free space of a disk.
type Status struct {
	Level Level
	// FreeBytes is the file system's free space, not counting the reserve.
	FreeBytes int64
	// ReserveBytes is the full size of the reserve, and HeldBytes how much of it is currently allocated.
	// NeededBytes is the free space needed to return to Ample, or 0 at that level.
	ReserveBytes, HeldBytes, NeededBytes int64
}

// Text describes the shortage for users.
func (s Status) Text() string {
	return fmt.Sprintf("%s, %s free, %s needed before new work is taken", s.Level, size(s.FreeBytes), size(s.NeededBytes))
}

// Space watches one directory's disk.
type Space struct {
	cfg     Config
	path    string
	reserve int64 // the reserve's full size
	mark    int64
	slice   int64
	total   int64
	status  atomic.Pointer[Status] // atomic, so that a hanging disk does not block readers
	// unchecked is the count of Wrote.
	unchecked atomic.Int64

	mu      sync.Mutex
	level   Level
	held    int64
	free    int64
	refused bool // a write failed for lack of space since the last check
}

// Open checks the disk once, and creates the reserve if there is enough space.
func Open(cfg Config) (*Space, error) {
	cfg.Reserve = cmp.Or(cfg.Reserve, DefaultReserve)
	if cfg.Reserve < MinReserve || cfg.Reserve > MaxReserve {
		return nil, model.Errorf(model.CodeInvalid, "a disk reserve of %s: it must be between %s and %s",
			size(cfg.Reserve), size(MinReserve), size(MaxReserve))
	}
	s := &Space{cfg: cfg, path: filepath.Join(cfg.Dir, fileName)}
	total, _, err := s.measure()
	if err != nil {
		return nil, model.Errorf(model.CodeInvalid, "the free space of %s cannot be read: %w", cfg.Dir, err)
	}
	s.total = total
	s.reserve = min(cfg.Reserve, total/maxShare)
	s.mark = s.reserve / markShare
	s.slice = max(s.reserve/sliceShare, minSlice)
	if info, err := os.Stat(s.path); err == nil {
		s.held = min(allocated(info), info.Size())
		s.shrink(s.reserve) // a file that is too large for the current disk or setting would hide that the disk is full
	}
	s.Check()
	return s, nil
}

// allocated returns the disk space that a file occupies.
func allocated(info fs.FileInfo) int64 {
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		return st.Blocks * 512
	}
	return info.Size()
}

// Run checks the disk periodically until ctx is done.
func (s *Space) Run(ctx context.Context) {
	wake.Every(ctx, interval, s.Check)
}

// Check measures the free space, updates the level, and releases or allocates the reserve accordingly.
func (s *Space) Check() {
	s.mu.Lock()
	defer s.mu.Unlock()
	defer s.publish()
	_, free, err := s.measure()
	if err != nil {
		s.cfg.Logger.Warn("the free space of the data directory cannot be read", "dir", s.cfg.Dir, "error", err)
		return
	}
	s.free = free
	was := s.level
	switch full := s.refused; {
	case s.level == Ample && (full || free < s.reserve-s.held+s.mark):
		s.level = Short
	case s.level != Ample && !full && free >= s.needed():
		s.level = Ample
	}
	switch own := s.reserve / 2; {
	case s.level == Ample:
		s.grow(s.reserve)
	case free < s.slice:
		s.shrink(max(s.held-s.slice, own))
	case free > 2*s.slice && !s.refused: // take back what a snapshot has borrowed
		s.grow(min(s.held+free-2*s.slice, own))
	}
	s.refused = false
	if s.level != Ample {
		s.level = Short
		if _, free, err = s.measure(); err == nil {
			s.free = free
		}
		if s.free+s.held < s.mark {
			s.level = Scarce
		}
	}
	s.logChange(was)
}

// needed returns the free space required to return to the level Ample: the missing part of the reserve plus twice the
// low-water mark.
func (s *Space) needed() int64 { return s.reserve - s.held + 2*s.mark }

// logChange logs a change of level.
func (s *Space) logChange(was Level) {
	switch {
	case s.level == was:
	case s.level == Ample:
		s.cfg.Logger.Info("the disk of the data directory has room again", "dir", s.cfg.Dir, "free", size(s.free))
	default:
		s.cfg.Logger.Error("the disk of the data directory is running full", "dir", s.cfg.Dir, "level", s.level.String(),
			"free", size(s.free), "needed", size(s.needed()))
	}
}

// grow makes the reserve hold at least some bytes.
func (s *Space) grow(bytes int64) {
	if bytes <= s.held {
		return
	}
	f, err := os.OpenFile(s.path, os.O_RDWR|os.O_CREATE, 0o600)
	if err == nil {
		err = errors.Join(unix.Fallocate(int(f.Fd()), 0, 0, bytes), f.Close())
	}
	switch {
	case err == nil:
		s.held = bytes
		return
	case errors.Is(err, unix.EOPNOTSUPP):
		s.cfg.Logger.Warn("the file system of the data directory cannot reserve space: there is no reserve for a full disk", "dir", s.cfg.Dir)
		s.reserve = 0 // run without a reserve; low free space is still detected
	default:
		s.cfg.Logger.Warn("no space could be reserved in the data directory", "dir", s.cfg.Dir, "error", err)
	}
	_ = os.Truncate(s.path, s.held) // give back the part that was allocated, if there is a file at all
}

// shrink makes the reserve hold at most some bytes, and reports whether that freed any space.
func (s *Space) shrink(bytes int64) bool {
	if bytes >= s.held {
		return false
	}
	if err := os.Truncate(s.path, bytes); err != nil && !errors.Is(err, fs.ErrNotExist) {
		s.cfg.Logger.Error("cannot release the reserved disk space", "path", s.path, "error", err)
		return false
	}
	s.held = bytes
	return true
}

// HandleNoSpace handles a write of some bytes that has no room. It releases those and one slice more from the reserve, and
// reports whether a retry may succeed.
func (s *Space) HandleNoSpace(bytes int64) bool {
	s.mu.Lock()
	freed := s.shrink(max(s.held-bytes-s.slice, 0))
	s.refused = true
	s.mu.Unlock()
	s.Check()
	return freed
}

// Wrote counts bytes that went to the log, and checks the disk after each slice of them. The log has its space in advance, so no
// write fails to tell of a full disk, and new work would use up that space until the next periodic check.
func (s *Space) Wrote(bytes int64) {
	if s.unchecked.Add(bytes) >= s.slice {
		s.unchecked.Store(0)
		s.Check()
	}
}

// Status returns the result of the latest check.
func (s *Space) Status() Status { return *s.status.Load() }

// Free returns the file system's current free space, or the last known value if it cannot be read.
func (s *Space) Free() int64 {
	if _, free, err := s.measure(); err == nil {
		return free
	}
	return s.Status().FreeBytes
}

// Total is the size of the file system.
func (s *Space) Total() int64 { return s.total }

// publish updates the value that Status returns. s.mu must be held.
func (s *Space) publish() {
	st := Status{Level: s.level, FreeBytes: s.free, ReserveBytes: s.reserve, HeldBytes: s.held}
	if s.level != Ample {
		st.NeededBytes = s.needed()
	}
	s.status.Store(&st)
}

// Refuse returns the error (CodeUnavailable) with which to reject new work, or nil if space is ample.
func (s *Space) Refuse() error {
	st := s.Status()
	if st.Level == Ample {
		return nil
	}
	return model.Errorf(model.CodeUnavailable,
		"the disk of the leader's data directory is full (%s free in %s): new work is refused until %s are free. "+
			"If another voter has room, it takes over within seconds: try again. "+
			"Otherwise free space on a server (steppe operator autopilot health lists the full ones). "+
			"Reading, stopping and purging jobs (-forever frees their space), system gc, operator commands and leaving work meanwhile%s",
		size(st.FreeBytes), s.cfg.Dir, size(st.NeededBytes), map[Level]string{Scarce: " as far as the remaining space goes"}[st.Level])
}

// measure returns the size of the file system and the space available to this process.
func (s *Space) measure() (total, free int64, err error) {
	var st unix.Statfs_t
	if err := unix.Statfs(s.cfg.Dir, &st); err != nil {
		return 0, 0, fmt.Errorf("statfs: %w", err)
	}
	return int64(st.Blocks) * st.Bsize, int64(st.Bavail) * st.Bsize, nil
}

func size(n int64) string { return humanize.IBytes(uint64(max(n, 0))) }

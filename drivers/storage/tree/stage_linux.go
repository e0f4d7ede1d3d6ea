package tree

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"sync"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
)

const (
	// chunkBytes is small enough for two buffers to stay in the processor's cache.
	chunkBytes = 128 << 10
	// maxCopiers bounds the files that are copied at the same time.
	maxCopiers = 4
)

// Staged is a Source that holds a tree as of one instant.
type Staged struct {
	from    *Directory
	scratch string
	known   Listing
	// onDemand is set if files that have a Version are only copied when they are opened.
	onDemand bool
	// live lists the tree as of the last round before the pause. paused lists what the pause read: the changed part, or the
	// whole tree if changes is nil.
	live, paused *List
	changes      *Changes
	// recopied holds the paths whose copies were modified during a pause. It is needed if the pause is retried.
	recopied map[string]bool
}

// Stage makes a consistent copy of a tree that is in use: it copies the tree, then pauses the writers and copies what changed
// meanwhile. Files that are Unchanged compared with the listing known are skipped, and cannot be opened later. The copies are
// kept in the directory scratch, which Close removes.
func Stage(ctx context.Context, from *Directory, scratch string, known Listing, writers Writers) (*Staged, error) {
	s := &Staged{from: from, scratch: scratch, known: known}
	return s.fill(ctx, writers)
}

// StageIdle is like Stage, for a tree that has no writers. Files are copied on demand, so only open files take disk space. If
// something does write to the tree, Open fails for the changed files.
func StageIdle(ctx context.Context, from *Directory, scratch string, pause Pause) (*Staged, error) {
	s := &Staged{from: from, scratch: scratch, onDemand: true}
	return s.fill(ctx, Writers{Pause: pause})
}

func (s *Staged) fill(ctx context.Context, writers Writers) (*Staged, error) {
	s.recopied = map[string]bool{}
	watch := s.from.Watch(s.scratch, writers)
	defer watch.Close()
	err := writers.CatchUp(ctx, func() error { return s.liveRound(ctx, watch) }, watch.Changed)
	if err == nil {
		err = writers.Pause(ctx, func(ctx context.Context) error {
			return watch.Read(ctx, func(c *Changes) error { return s.pausedRound(ctx, c) })
		})
	}
	if err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

// Entries implements Source.
func (s *Staged) Entries(context.Context) Listing {
	if s.changes == nil {
		return s.paused.All
	}
	return s.changes.merge(s.live.All, s.paused.All)
}

// Open implements Source.
func (s *Staged) Open(e *Entry) (*os.File, error) {
	if !s.onDemand || e.Version == (Version{}) {
		f, err := os.Open(s.copyOf(e))
		if errors.Is(err, fs.ErrNotExist) { // callers must not mistake this error for a deleted file
			return nil, fmt.Errorf("%q was not staged", e.Path)
		}
		return f, err
	}
	changed := fmt.Errorf("a task has begun to write to the volume, and has changed %q: try again", e.Path)
	from, err := s.from.Open(e)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, changed
	}
	if err != nil {
		return nil, err
	}
	defer from.Close()
	to, err := TempFile(s.scratch)
	if err != nil {
		return nil, err
	}
	err = s.update(context.Background(), to, from, e.Size)
	var st unix.Stat_t
	if err == nil && (unix.Fstat(int(from.Fd()), &st) != nil || st.Ctim.Nano() != e.Version.Changed) {
		err = changed
	}
	if err != nil {
		return nil, errors.Join(err, to.Close())
	}
	return to, nil
}

// Close removes the copies.
func (s *Staged) Close() error {
	_ = s.live.Close() // the lists are temporary files, so errors do not matter
	_ = s.paused.Close()
	return os.RemoveAll(s.scratch)
}

func (s *Staged) copyOf(e *Entry) string {
	sum := sha256.Sum256([]byte(e.Path))
	return filepath.Join(s.scratch, hex.EncodeToString(sum[:]))
}

// stageRound is one walk that brings the copies up to date.
type stageRound struct {
	*Staged
	hurried         bool // the writers are paused
	known, previous *Cursor
	next            *List
	copiers         *errgroup.Group
	// removed holds the files that were deleted before they could be opened, so that hard links to them are left out too.
	removed map[string]bool
}

func (s *Staged) liveRound(ctx context.Context, watch *Watch) (err error) {
	var previous Listing
	if s.live != nil {
		previous = s.live.All
		defer s.live.Close()
	}
	s.live, err = (&stageRound{Staged: s}).run(ctx, watch, s.known, previous)
	return err
}

func (s *Staged) pausedRound(ctx context.Context, c *Changes) (err error) {
	_ = s.paused.Close() // discard the list of an earlier attempt
	s.changes = c
	r := &stageRound{Staged: s, hurried: true}
	if c == nil {
		s.paused, err = r.run(ctx, s.from, s.known, s.live.All)
	} else {
		s.paused, err = r.run(ctx, c, nil, c.earlier)
	}
	return err
}

// run walks the tree and returns the list of visited entries. The caller must close the list, even after an error.
func (r *stageRound) run(ctx context.Context, from Walker, known, previous Listing) (_ *List, err error) {
	if r.next, err = NewList(r.scratch); err != nil {
		return nil, err
	}
	r.known, r.previous, r.removed = NewCursor(known), NewCursor(previous), map[string]bool{}
	defer r.known.Close()
	defer r.previous.Close()
	r.copiers, ctx = errgroup.WithContext(ctx)
	r.copiers.SetLimit(min(maxCopiers, runtime.GOMAXPROCS(0)))
	err = from.Walk(ctx, func(f *Found) error { return r.visit(ctx, f) })
	if err := cmp.Or(r.copiers.Wait(), err); err != nil {
		return r.next, err
	}
	return r.next, r.next.w.Flush()
}

func (r *stageRound) visit(ctx context.Context, f *Found) error {
	known, err := r.known.Find(f.Path)
	if err != nil {
		return err
	}
	previous, err := r.previous.Find(f.Path)
	if err != nil || r.removed[f.LinkTo] {
		f.Version = Version{} // the entry is incomplete: its xattrs were not read
		return err
	}
	if r.recopied[f.Path] {
		previous = nil
	}
	if err := f.ReadXattrs(cmp.Or(previous, known)); err != nil {
		return err
	}
	if !f.HasData() || f.Unchanged(known) || f.Unchanged(previous) || r.onDemand && f.Version != (Version{}) {
		return r.next.Add(f.Entry)
	}
	if r.hurried {
		r.recopied[f.Path] = true
		f.Version = Version{} // a reliable Version would make the pause wait for the disk
	}
	from, err := f.Open()
	if errors.Is(err, fs.ErrNotExist) {
		r.removed[f.Path] = true
		f.Version = Version{} // so that the watch does not treat the file as copied
		return nil
	}
	if err != nil {
		return err
	}
	r.copiers.Go(func() error {
		defer from.Close()
		to, err := os.OpenFile(r.copyOf(f.Entry), os.O_RDWR|os.O_CREATE, 0o600)
		if err != nil {
			return err
		}
		return errors.Join(r.update(ctx, to, from, f.Size), to.Close())
	})
	return r.next.Add(f.Entry)
}

var chunks = sync.Pool{New: func() any { return new([2][chunkBytes]byte) }}

// update makes a staged copy match the first size bytes of its source file. It writes only the parts that differ, since
// comparing is several times faster than writing and is not throttled by a slow disk.
func (s *Staged) update(ctx context.Context, to, from *os.File, size int64) error {
	if unix.IoctlFileClone(int(to.Fd()), int(from.Fd())) == nil {
		return to.Truncate(size)
	}
	info, err := to.Stat()
	if err != nil {
		return err
	}
	if err := to.Truncate(size); err != nil {
		return err
	}
	had := min(info.Size(), size)
	buffers := chunks.Get().(*[2][chunkBytes]byte)
	defer chunks.Put(buffers)
	room := Room{Dir: s.scratch}
	for offset := int64(0); offset < size; {
		start, end := NextData(from, offset, size)
		if err := Zero(to, offset, min(start, had)-offset); err != nil {
			return err
		}
		for offset = start; offset < end; offset = min(offset+chunkBytes, end) {
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			wanted := buffers[0][:min(chunkBytes, end-offset)]
			if err := ReadAt(from, wanted, offset); err != nil {
				return err
			}
			present := buffers[1][:len(wanted)]
			if offset < had && ReadAt(to, present, offset) == nil && bytes.Equal(wanted, present) {
				continue
			}
			if err := room.Take(int64(len(wanted))); err != nil {
				return err
			}
			if _, err := to.WriteAt(wanted, offset); err != nil {
				return err
			}
		}
	}
	return nil
}

// ReadAt fills p from a file. If the file has shrunk, the bytes past its end are set to zero.
func ReadAt(f *os.File, p []byte, offset int64) error {
	n, err := f.ReadAt(p, offset)
	if errors.Is(err, io.EOF) {
		clear(p[n:])
		return nil
	}
	return err
}

package tree

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sort"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// After a round that took longer than longRound, many changes may have accumulated, so another round runs before the pause.
	longRound     = time.Second
	maxLiveRounds = 3
)

// Pause runs read while nobody writes to a tree. It may call read again if a writer got in the way.
type Pause func(ctx context.Context, read func(context.Context) error) error

// Writers lets a copy pause and inspect the processes that write to a tree. Only Pause is required.
type Writers struct {
	Pause Pause
	// Processes returns the PIDs that Pause stops. If it is set and the tree has at least MinWatched entries, only changed
	// files are read during a pause. WalksAll is called with the reason if the whole tree must be walked anyway.
	Processes  func() ([]int, error)
	MinWatched int
	WalksAll   func(why error)
	// Agree synchronizes trees that are copied during the same pause of their writers. It blocks until each tree's copier has
	// called it, and reports whether any of them passed true.
	Agree func(ctx context.Context, yes bool) (bool, error)
}

// CatchUp repeats round, which copies a tree that is being written to, until little is left to copy during a pause. changed
// reports whether the tree has changed again. Trees that share a pause run their rounds in lockstep, so that changes do not
// pile up in one tree while it waits for the others.
func (w Writers) CatchUp(ctx context.Context, round func() error, changed func(context.Context) bool) error {
	if w.Agree == nil {
		w.Agree = func(_ context.Context, yes bool) (bool, error) { return yes, nil }
	}
	for rounds := 1; ; rounds++ {
		begun := time.Now()
		if err := round(); err != nil || rounds == maxLiveRounds {
			return err
		}
		if _, err := w.Agree(ctx, false); err != nil {
			return err
		}
		if again, err := w.Agree(ctx, time.Since(begun) > longRound && changed(ctx)); err != nil || !again {
			return err
		}
	}
}

// Watch walks a tree, and can then tell which parts of it may differ from what that walk saw.
//
// A path still leads to the inode that the walk saw, unless one of its names had an event since the walk began. That
// inode is unchanged, unless it had an event too, or a writer still has it open or mapped.
type Watch struct {
	from    *Directory
	scratch string
	writers Writers

	// If notifier is nil or doubt is set, the watch does not know what has changed.
	notifier *notifier
	doubt    error
	list     *List
	seen     []sighting // in the order of the walk
	byInode  []int32    // indexes of seen
	// unsure lists the inodes that had a zero Version, so that a change to them could go unnoticed.
	unsure []uint64
	device uint64
}

// sighting is an entry's inode, and its place in a List.
type sighting struct {
	inode  uint64
	offset int64
}

// Watch returns a watch that keeps its list in the directory scratch. The caller must close it.
func (d *Directory) Watch(scratch string, writers Writers) *Watch {
	return &Watch{from: d, scratch: scratch, writers: writers}
}

// Close forgets the last walk.
func (w *Watch) Close() {
	w.notifier.close()
	_ = w.list.Close() // the list is a temporary file, so errors do not matter
	*w = *w.from.Watch(w.scratch, w.writers)
}

// Walk is like Directory.Walk, and also records each entry, including any changes that visit made to it.
func (w *Watch) Walk(ctx context.Context, visit func(*Found) error) (err error) {
	w.Close()
	if w.writers.Processes != nil {
		w.notifier, w.doubt = newNotifier(w.from.path)
	}
	if w.notifier == nil {
		return w.from.Walk(ctx, visit)
	}
	var st unix.Stat_t
	w.doubt = unix.Fstat(w.notifier.root, &st)
	w.device = st.Dev
	if w.list, err = NewList(w.scratch); err != nil {
		return err
	}
	err = w.from.Walk(ctx, func(f *Found) error {
		if err := visit(f); err != nil {
			return err
		}
		return w.remember(f)
	})
	if err == nil {
		err = w.list.w.Flush()
	}
	if err != nil || len(w.seen) < w.writers.MinWatched {
		w.Close()
		return err
	}
	slices.SortFunc(w.byInode, func(a, b int32) int { return cmp.Compare(w.seen[a].inode, w.seen[b].inode) })
	return nil
}

func (w *Watch) remember(f *Found) error {
	switch {
	case f.foreign:
		w.doubt = fmt.Errorf("%q is a mount point or a subvolume", f.Path)
	case f.Mode == TypeDir && strings.HasSuffix(f.Path, "/work"):
		// Only overlayfs creates a "work" directory with mode 000. Older kernels send no events for its writes to the upper
		// layer, so the watch may miss changes.
		w.doubt = fmt.Errorf("%q belongs to an overlay file system", f.Path)
	case f.Version == Version{}:
		w.unsure = append(w.unsure, f.Inode)
	}
	w.byInode = append(w.byInode, int32(len(w.seen)))
	w.seen = append(w.seen, sighting{f.Inode, w.list.size})
	return w.list.Add(f.Entry)
}

// Changed reports whether the tree may have changed since the last walk began.
func (w *Watch) Changed(ctx context.Context) bool {
	c, _ := w.changes(ctx)
	return c == nil || len(c.paths) > 1
}

// Read must be called while the writers are paused. It calls read with the changes, or with nil if the whole tree must be
// walked. A call with changes may be followed by a call with nil.
func (w *Watch) Read(ctx context.Context, read func(*Changes) error) error {
	c, doubt := w.changes(ctx)
	if c != nil {
		if doubt = read(c); !errors.Is(doubt, errDisturbed) {
			return doubt
		}
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	w.doubt = doubt
	if doubt != nil && w.writers.WalksAll != nil {
		w.writers.WalksAll(doubt)
	}
	return read(nil)
}

// changes returns what has changed since the last walk, or nil if that is unknown. The error then gives the reason, unless
// change tracking was not enabled.
func (w *Watch) changes(ctx context.Context) (*Changes, error) {
	if w.notifier == nil || w.doubt != nil {
		return nil, w.doubt
	}
	pids, err := w.writers.Processes()
	if err != nil {
		return nil, err
	}
	// List open files before reading events, so that a file closed in between appears in at least one of the two.
	held := slices.Clone(w.unsure)
	for _, pid := range pids {
		inodes, err := heldBy(pid)
		if err != nil {
			return nil, fmt.Errorf("the open files of process %d are not known: %w", pid, err)
		}
		held = append(held, inodes...)
	}
	inodes, names, err := w.notifier.noticed(ctx)
	if err != nil {
		return nil, err
	}
	c := &Changes{watch: w, deep: map[string]bool{}, before: map[string]int{}, marked: map[uint64]bool{}}
	if err := c.gather(ctx, append(inodes, held...), names); err != nil {
		return nil, err
	}
	return c, nil
}

// sightingsOf returns the positions in the last walk of all paths that refer to an inode.
func (w *Watch) sightingsOf(inode uint64) []int32 {
	first := sort.Search(len(w.byInode), func(i int) bool { return w.seen[w.byInode[i]].inode >= inode })
	rest := w.byInode[first:]
	return rest[:sort.Search(len(rest), func(i int) bool { return w.seen[rest[i]].inode > inode })]
}

func (w *Watch) entry(position int) (*Entry, error) {
	return ReadEntry(io.NewSectionReader(w.list.file, w.seen[position].offset, w.list.size))
}

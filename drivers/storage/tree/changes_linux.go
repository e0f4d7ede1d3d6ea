package tree

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"maps"
	"path"
	"slices"
	"sort"
)

var errDisturbed = errors.New("something that was not paused has changed the tree")

// Changes is the part of a tree that may have changed since a Watch's last walk. It includes each entry's parent directories
// and hard links, so that it can be copied like a separate tree.
type Changes struct {
	watch *Watch
	// deep holds the paths that may now refer to a different inode. Everything below them counts as changed.
	deep map[string]bool
	// before maps each changed entry that the watch's last walk saw to its position in that walk.
	before map[string]int
	marked map[uint64]bool
	// paths lists the paths that Walk visits, in order. It omits those below a directory that is walked recursively (see the field deep).
	paths []string
	err   error // error from reading the watch's list
}

func (c *Changes) gather(ctx context.Context, inodes []uint64, names []dirName) error {
	for _, n := range names {
		for _, position := range c.watch.sightingsOf(n.dir) {
			c.deep[path.Join(c.pathAt(int(position)), n.name)] = true
		}
	}
	c.paths = slices.DeleteFunc(slices.Collect(maps.Keys(c.deep)), c.belowDeep)
	// Both the old and the new files at these paths may have hard links elsewhere. Include those, because a different link may
	// now be the one that carries the content.
	for _, top := range c.paths {
		for i := c.search(top); i < len(c.watch.seen) && ctx.Err() == nil; i++ {
			if name := c.pathAt(i); name != top && !Below(name, top) {
				break
			}
			inodes = append(inodes, c.watch.seen[i].inode)
		}
	}
	err := c.Walk(ctx, func(f *Found) error {
		inodes = append(inodes, f.Inode)
		return nil
	})
	c.before["."] = 0
	for _, inode := range inodes {
		if ctx.Err() == nil {
			c.mark(inode)
		}
	}
	for name := range c.before {
		if !c.deep[name] && !c.belowDeep(name) {
			c.paths = append(c.paths, name)
		}
	}
	slices.SortFunc(c.paths, Compare)
	return cmp.Or(err, c.err, ctx.Err())
}

// mark adds all paths that an inode had, and their parent directories, to the set of changed paths.
func (c *Changes) mark(inode uint64) {
	if c.marked[inode] {
		return
	}
	c.marked[inode] = true
	for _, position := range c.watch.sightingsOf(inode) {
		name := c.pathAt(int(position))
		c.before[name] = int(position)
		for dir := path.Dir(name); !c.Replaces(dir); dir = path.Dir(dir) {
			c.before[dir] = c.search(dir)
		}
	}
}

func (c *Changes) pathAt(position int) string {
	e, err := c.watch.entry(position)
	if err != nil {
		c.err = err
		return "."
	}
	return e.Path
}

// search returns the position of the first entry that is not before a path.
func (c *Changes) search(name string) int {
	return sort.Search(len(c.watch.seen), func(i int) bool { return Compare(c.pathAt(i), name) >= 0 })
}

func (c *Changes) belowDeep(name string) bool {
	for name != "." {
		if name = path.Dir(name); c.deep[name] {
			return true
		}
	}
	return false
}

// Replaces reports whether an entry from the watch's last walk is in the changed part of the tree.
func (c *Changes) Replaces(name string) bool {
	_, ok := c.before[name]
	return ok
}

// Positions returns the sorted positions that the changed entries had in the watch's last walk.
func (c *Changes) Positions() []int { return slices.Sorted(maps.Values(c.before)) }

// earlier lists the changed entries as the watch's last walk saw them.
func (c *Changes) earlier(yield func(*Entry, error) bool) {
	for _, position := range c.Positions() {
		if e, err := c.watch.entry(position); !yield(e, err) || err != nil {
			return
		}
	}
}

// Walk is like Directory.Walk, but visits only the changed part of the tree.
func (c *Changes) Walk(ctx context.Context, visit func(*Found) error) error {
	w := &walker{Directory: c.watch.from, ctx: ctx, visit: visit, device: c.watch.device, linked: map[inode]firstName{}}
	root := NewRoot(w.path)
	defer root.Close()
	for _, p := range c.paths {
		dir, name, err := root.locate(p)
		switch {
		case ctx.Err() != nil:
			err = context.Cause(ctx)
		case err != nil:
			err = errDisturbed
		case c.deep[p]:
			err = w.walk(dir, name, p)
		default:
			f, _, failure := w.describe(dir, name, p)
			if failure != nil || f.foreign || f.Inode != c.watch.seen[c.before[p]].inode {
				return errDisturbed
			}
			err = visit(f)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// merge combines the listing from the watch's last walk with the current listing of the changed part, and returns the listing
// of the whole tree.
func (c *Changes) merge(whole, part Listing) Listing {
	return func(yield func(*Entry, error) bool) {
		next, stop := iter.Pull2(part)
		defer stop()
		fresh, failure, more := next()
		// flush yields the part's entries before e, or all if e is nil.
		flush := func(e *Entry) bool {
			for ; more && (failure != nil || e == nil || Compare(fresh.Path, e.Path) < 0); fresh, failure, more = next() {
				if !yield(fresh, failure) || failure != nil {
					return false
				}
			}
			return true
		}
		for e, err := range whole {
			if err != nil {
				yield(nil, err)
				return
			}
			if !c.Replaces(e.Path) && (!flush(e) || !yield(e, nil)) {
				return
			}
		}
		flush(nil)
	}
}

// Package tree reads and writes the files of a volume with everything that belongs to them: owners, modes, times,
// links, holes and extended attributes.
//
// Invariants:
//
//   - No link below a tree's root is followed, also if a task swaps a directory for one at the worst moment.
//   - A file whose Version and Size are those of an earlier Entry has the content that was read for that Entry.
//   - Memory holds the names of the open directories, and one path for each file whose other hard links are yet to
//     come. A Watch takes 20 bytes for each entry. Everything else that grows with a tree is on disk.
package tree

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"iter"
	"math"
	"os"
	"slices"
	"strings"
	"sync"
)

// The file types in Entry.Mode, with the values that Linux gives them.
const (
	TypeMask    = 0o170000
	TypeFIFO    = 0o010000
	TypeChar    = 0o020000
	TypeDir     = 0o040000
	TypeBlock   = 0o060000
	TypeRegular = 0o100000
	TypeSymlink = 0o120000
)

// Limits of a path in a tree.
const (
	MaxDepth     = 1024
	MaxPathBytes = 32 << 10
)

// EntryBytes is the estimated disk space for a new entry.
const EntryBytes = 4 << 10

// Entry describes one name in a tree.
type Entry struct {
	// Path is separated by slashes, and may have any other byte but 0. The root is ".".
	Path     string
	Mode     uint32 // st_mode
	UID, GID uint32
	ModTime  int64  // unix nanoseconds
	Size     int64  // length in bytes; only for regular files
	Target   string // path that a symbolic link points to
	// LinkTo marks a hard link: it is the Path of an earlier entry with the same inode. Only that earlier entry carries the content.
	LinkTo  string
	Rdev    uint64
	Xattrs  []Xattr // sorted by name
	Version Version
}

// Nanoseconds converts a time to Unix nanoseconds for an Entry. Times before 1677 or after 2262 do not fit an int64, and are clamped.
func Nanoseconds(seconds, nanoseconds int64) int64 {
	const limit = math.MaxInt64/1_000_000_000 - 1
	return min(max(seconds, -limit), limit)*1e9 + nanoseconds
}

// Xattr is an extended attribute. ACLs and file capabilities are stored as such.
type Xattr struct {
	Name  string
	Value []byte
}

// Version is used to detect whether an inode in the live volume has changed. It is zero if changes to that inode cannot be detected reliably.
type Version struct {
	Inode   uint64
	Changed int64 // ctime, in unix nanoseconds
}

// Listing yields the entries of a tree in the order of Compare. It can be ranged over more than once, and ends
// after an error. A nil Listing is empty.
type Listing = iter.Seq2[*Entry, error]

// Source is a tree that can be read.
type Source interface {
	Entries(ctx context.Context) Listing
	// Open opens an entry that HasData. In a tree that is being written to, it fails with fs.ErrNotExist if the
	// file has been removed or replaced, and the file may have another size by now.
	Open(e *Entry) (*os.File, error)
}

// Type returns one of the Type constants.
func (e *Entry) Type() uint32 { return e.Mode & TypeMask }

// IsDir reports whether the entry is a directory.
func (e *Entry) IsDir() bool { return e.Type() == TypeDir }

// HasData reports whether the entry is a regular file, and not a hard link to an earlier entry.
func (e *Entry) HasData() bool { return e.Type() == TypeRegular && e.LinkTo == "" }

// Unchanged reports whether a file certainly has the same content as the earlier entry known, which may be nil.
func (e *Entry) Unchanged(known *Entry) bool {
	return e.sameVersion(known) && e.HasData() && known.HasData() && e.Size == known.Size
}

func (e *Entry) sameVersion(known *Entry) bool {
	return known != nil && e.Version != Version{} && e.Version == known.Version
}

// SameMetadata reports whether two entries differ at most in their Path and Version.
func (e *Entry) SameMetadata(o *Entry) bool {
	sameXattrs := slices.EqualFunc(e.Xattrs, o.Xattrs, func(a, b Xattr) bool { return a.Name == b.Name && bytes.Equal(a.Value, b.Value) })
	sameContent := e.Size == o.Size && e.Target == o.Target && e.LinkTo == o.LinkTo && e.Rdev == o.Rdev
	return sameXattrs && sameContent && e.Mode == o.Mode && e.UID == o.UID && e.GID == o.GID && e.ModTime == o.ModTime
}

// Compare orders paths as listings do: depth first, and the names of a directory by their bytes.
func Compare(a, b string) int {
	switch {
	case a == b:
		return 0
	case a == ".":
		return -1
	case b == ".":
		return 1
	}
	for i := range min(len(a), len(b)) {
		switch {
		case a[i] == b[i]:
		case a[i] == '/':
			return -1
		case b[i] == '/':
			return 1
		default:
			return cmp.Compare(a[i], b[i])
		}
	}
	return cmp.Compare(len(a), len(b))
}

// Below reports whether path is inside the directory dir.
func Below(path, dir string) bool {
	if dir == "." {
		return path != "."
	}
	return len(path) > len(dir) && path[len(dir)] == '/' && path[:len(dir)] == dir
}

// CheckPath returns an error if a path is not valid inside a tree, for example because it escapes the root.
func CheckPath(path string) error {
	if path == "." {
		return nil
	}
	if len(path) > MaxPathBytes || strings.Count(path, "/") >= MaxDepth {
		return fmt.Errorf("the path %.100q... has more than %d levels or %d bytes", path, MaxDepth, MaxPathBytes)
	}
	for name := range strings.SplitSeq(path, "/") {
		if name == "" || name == "." || name == ".." || strings.Contains(name, "\x00") {
			return fmt.Errorf("%q is not a path inside a volume", path)
		}
	}
	return nil
}

// Cursor looks up paths in a Listing, in ascending order.
type Cursor struct {
	next  func() (*Entry, error, bool)
	stop  func()
	entry *Entry
}

// NewCursor returns a cursor at the start of a listing. The caller must close it.
func NewCursor(l Listing) *Cursor {
	if l == nil {
		l = func(func(*Entry, error) bool) {}
	}
	c := new(Cursor)
	c.next, c.stop = iter.Pull2(l)
	return c
}

// Find returns the entry with the given path, or nil.
func (c *Cursor) Find(path string) (*Entry, error) {
	for c.entry == nil || Compare(c.entry.Path, path) < 0 {
		e, err, ok := c.next()
		if err != nil || !ok {
			return nil, err
		}
		c.entry = e
	}
	if c.entry.Path != path {
		return nil, nil
	}
	return c.entry, nil
}

// Close ends the use of the listing.
func (c *Cursor) Close() { c.stop() }

// maxWarnings bounds the warnings about one tree.
const maxWarnings = 10

// warnings collects distinct messages about what was left out.
type warnings struct {
	mu   sync.Mutex
	list []string
}

func (w *warnings) warn(format string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	text := fmt.Sprintf(format, args...)
	if len(w.list) == maxWarnings {
		text = "there are further warnings of this kind"
	}
	if len(w.list) <= maxWarnings && !slices.Contains(w.list, text) {
		w.list = append(w.list, text)
	}
}

// Warnings returns the messages collected so far about skipped files and metadata.
func (w *warnings) Warnings() []string {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.list)
}

package tree

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

// A second change within one tick of the kernel's clock does not update a file's ctime. The longest tick is 10 ms, but some
// file systems have a resolution of one or two seconds.
const (
	clockTick  = 25 * time.Millisecond
	coarseTick = 2 * time.Second
)

// Directory is a Source that reads a directory, or one regular file, as it is at each moment. It leaves out sockets,
// and what is mounted below it.
type Directory struct {
	warnings
	path  string
	begun time.Time // when the snapshot was requested, if this is a snapshot
}

// Dir returns the tree at path, whose last element must not be a link.
func Dir(path string) *Directory { return &Directory{path: path} }

// Snapshot returns the tree at path, which is a file system snapshot that was requested at the given time. The time matters
// because a later write may have left its ctime in the snapshot without its data.
func Snapshot(path string, begun time.Time) *Directory { return &Directory{path: path, begun: begun} }

var errStopped = errors.New("the listing is not read any further")

// Entries implements Source.
func (d *Directory) Entries(ctx context.Context) Listing {
	return func(yield func(*Entry, error) bool) {
		err := d.Walk(ctx, func(f *Found) error {
			if err := f.ReadXattrs(nil); err != nil {
				return err
			}
			if !yield(f.Entry, nil) {
				return errStopped
			}
			return nil
		})
		if err != nil && !errors.Is(err, errStopped) {
			yield(nil, err)
		}
	}
}

// Top returns the entry of the tree's root.
func (d *Directory) Top() (top *Entry, err error) {
	for top, err = range d.Entries(context.Background()) {
		break
	}
	return top, err
}

// Open implements Source.
func (d *Directory) Open(e *Entry) (*os.File, error) {
	root := NewRoot(d.path)
	defer root.Close()
	dir, name, err := root.locate(e.Path)
	if err != nil {
		return nil, d.failure("open", e.Path, err)
	}
	return (&Found{Entry: e, tree: d, dir: dir, name: name}).Open()
}

// Has reports whether the tree has a path at this moment.
func (d *Directory) Has(path string) bool {
	root := NewRoot(d.path)
	defer root.Close()
	return root.Type(path) != 0
}

// failure adds context to an error. A path that was replaced by another kind of file counts as removed.
func (d *Directory) failure(op, path string, err error) error {
	if vanished(err) {
		err = unix.ENOENT
	}
	return &fs.PathError{Op: op, Path: filepath.Join(d.path, path), Err: err}
}

func vanished(err error) bool {
	return errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ENOTDIR) || errors.Is(err, unix.ELOOP)
}

// Found is an entry during a Walk. It lacks its Xattrs until ReadXattrs is called.
type Found struct {
	*Entry
	// Inode is the inode number. It is set even if the entry has no Version.
	Inode uint64
	// foreign is set for a mount point, and for entries in another btrfs subvolume.
	foreign bool
	tree    *Directory
	dir     int
	name    string
}

// ReadXattrs fills in the entry's extended attributes. If the inode is unchanged from the entry in the argument earlier, which
// may be nil, it copies them from there instead of making system calls.
func (f *Found) ReadXattrs(earlier *Entry) (err error) {
	if f.sameVersion(earlier) {
		f.Xattrs = earlier.Xattrs
		return nil
	}
	f.Xattrs, err = readXattrs(pathAt(f.dir, f.name))
	if vanished(err) {
		f.Version = Version{}
	} else if err != nil {
		return f.tree.failure("read the extended attributes of", f.Path, err)
	}
	return nil
}

// Open opens a regular file. It guarantees that any write that the reader misses will change the file's Version.
func (f *Found) Open() (*os.File, error) {
	file, err := f.Peek()
	if err != nil || f.Version == (Version{}) || !f.tree.begun.IsZero() {
		return file, err
	}
	if err := watchWrites(file); err != nil {
		return nil, errors.Join(f.tree.failure("write back", f.Path, err), file.Close())
	}
	return file, nil
}

// Peek opens a regular file without waiting for the disk. It lacks Open's guarantee, so the data must not be cached under the file's Version.
func (f *Found) Peek() (*os.File, error) {
	fd, err := openRegular(f.dir, f.name, unix.O_RDONLY, f.Version.Inode)
	if err != nil {
		return nil, f.tree.failure("open", f.Path, err)
	}
	if !f.tree.begun.IsZero() && fileSystem(fd) == unix.BTRFS_SUPER_MAGIC {
		// Use direct I/O: a snapshot's pages are not cached, and filling the cache takes four times the CPU time. btrfs accepts
		// unaligned reads even with O_DIRECT.
		_, _ = unix.FcntlInt(uintptr(fd), unix.F_SETFL, unix.O_DIRECT|unix.O_NOATIME)
	}
	return os.NewFile(uintptr(fd), filepath.Join(f.tree.path, f.Path)), nil
}

// watchWrites handles two cases in which ctime misses a change. First, a write sets ctime before it copies its data, so this
// waits for writes in progress, with a seek that takes the inode's lock. Second, a write to a mapped page sets ctime only if
// the page was clean, so this starts writeback. That write-protects the pages at once, so there is no need to wait for it to
// finish.
func watchWrites(f *os.File) error {
	fd := int(f.Fd())
	_, _ = unix.Seek(fd, 0, unix.SEEK_DATA) // fails in a file without data
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return err
	}
	switch fileSystem(fd) {
	case unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC:
		return unix.SyncFileRange(fd, 0, 0, unix.SYNC_FILE_RANGE_WAIT_BEFORE|unix.SYNC_FILE_RANGE_WRITE)
	}
	// Use fdatasync, because stacked file systems such as overlayfs keep their pages in the underlying files. Ignore the errors
	// of read-only file systems, which have nothing to sync.
	if err := unix.Fdatasync(fd); !errors.Is(err, unix.EINVAL) && !errors.Is(err, unix.EROFS) {
		return err
	}
	return nil
}

func fileSystem(fd int) uint32 {
	var st unix.Statfs_t
	_ = unix.Fstatfs(fd, &st) // on error the type is unknown, which callers treat conservatively
	return uint32(st.Type)
}

// inode identifies a file with several hard links. It includes the file type, because an inode number can be reused during a walk.
type inode struct {
	device, number uint64
	kind           uint32
}

type firstName struct {
	path    string
	missing uint32 // number of hard links not seen yet
}

type walker struct {
	*Directory
	ctx    context.Context
	visit  func(*Found) error
	device uint64
	// inMemory is set for file systems without writeback, where writes to mapped pages never show in ctime.
	inMemory bool
	linked   map[inode]firstName
}

// Walker is a tree, or a part of one, that can be walked.
type Walker interface {
	Walk(ctx context.Context, visit func(*Found) error) error
}

// Walk calls visit for each entry, in order. A Found can only be used during the call, but its Entry may be kept.
func (d *Directory) Walk(ctx context.Context, visit func(*Found) error) error {
	fd, err := unix.Open(d.path, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return &fs.PathError{Op: "open", Path: d.path, Err: err}
	}
	defer unix.Close(fd)
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return &fs.PathError{Op: "stat", Path: d.path, Err: err}
	}
	kind := fileSystem(fd)
	w := &walker{
		Directory: d, ctx: ctx, visit: visit, device: st.Dev, linked: map[inode]firstName{},
		inMemory: kind == unix.TMPFS_MAGIC || kind == unix.RAMFS_MAGIC,
	}
	switch st.Mode & TypeMask {
	case TypeDir:
		return w.walk(fd, ".", ".")
	case TypeRegular:
		return w.walk(unix.AT_FDCWD, d.path, ".")
	}
	return errors.New(d.path + " is neither a directory nor a regular file")
}

func (w *walker) walk(dir int, name, path string) error {
	if w.ctx.Err() != nil {
		return context.Cause(w.ctx)
	}
	e, mounted, err := w.describe(dir, name, path)
	if vanished(err) && path != "." {
		return nil
	}
	if err != nil {
		return w.failure("stat", path, err)
	}
	if mounted {
		w.warn("%q is a mount point, and what is mounted there was left out", filepath.Join(w.path, path))
	}
	if e.Type() == unix.S_IFSOCK || mounted && !e.IsDir() {
		return nil
	}
	if err := w.visit(e); err != nil || !e.IsDir() || mounted {
		return err
	}
	return w.descend(dir, name, path)
}

func (w *walker) descend(parent int, name, path string) error {
	fd, err := unix.Openat(parent, name, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if vanished(err) {
		return nil
	}
	if err != nil {
		return w.failure("open", path, err)
	}
	dir := os.NewFile(uintptr(fd), name)
	defer dir.Close()
	names, err := dir.Readdirnames(0)
	if err != nil && !vanished(err) {
		return w.failure("read", path, err)
	}
	slices.Sort(names)
	prefix := path + "/"
	if path == "." {
		prefix = ""
	}
	for _, name := range names {
		child := prefix + name
		if err := CheckPath(child); err != nil {
			return err
		}
		if err := w.walk(fd, name, child); err != nil {
			return err
		}
	}
	return nil
}

func (w *walker) describe(dir int, name, path string) (f *Found, mounted bool, err error) {
	now := w.begun
	if now.IsZero() {
		now = time.Now()
	}
	var st unix.Statx_t
	if err := unix.Statx(dir, name, unix.AT_SYMLINK_NOFOLLOW|unix.AT_NO_AUTOMOUNT, unix.STATX_BASIC_STATS, &st); err != nil {
		return nil, false, err
	}
	e := &Entry{Path: path, Mode: uint32(st.Mode), UID: st.Uid, GID: st.Gid, ModTime: nanoseconds(st.Mtime)}
	device := unix.Mkdev(st.Dev_major, st.Dev_minor)
	mounted = st.Attributes&unix.STATX_ATTR_MOUNT_ROOT != 0
	if st.Attributes_mask&unix.STATX_ATTR_MOUNT_ROOT == 0 { // before Linux 5.8
		mounted = e.IsDir() && device != w.device
	}
	tick := clockTick
	if st.Ctime.Nsec == 0 {
		tick = coarseTick
	}
	if changed := nanoseconds(st.Ctime); !w.inMemory && changed < now.Add(-tick).UnixNano() {
		e.Version = Version{Inode: st.Ino, Changed: changed}
	}
	switch e.Type() {
	case TypeRegular:
		e.Size = int64(st.Size)
	case TypeChar, TypeBlock:
		e.Rdev = unix.Mkdev(st.Rdev_major, st.Rdev_minor)
	case TypeSymlink:
		if e.Target, err = readLink(dir, name); err != nil {
			return nil, false, err
		}
	}
	if st.Nlink > 1 && !e.IsDir() && !mounted {
		e.LinkTo = w.earlierName(inode{device, st.Ino, e.Type()}, path, st.Nlink)
	}
	mounted = mounted && path != "."
	return &Found{Entry: e, Inode: st.Ino, foreign: mounted || device != w.device, tree: w.Directory, dir: dir, name: name}, mounted, nil
}

func nanoseconds(t unix.StatxTimestamp) int64 { return Nanoseconds(t.Sec, int64(t.Nsec)) }

func readLink(dir int, name string) (string, error) {
	var buf [unix.PathMax]byte
	n, err := unix.Readlinkat(dir, name, buf[:])
	if errors.Is(err, unix.EINVAL) { // the file is no longer a symlink
		err = unix.ENOENT
	}
	if err != nil {
		return "", err
	}
	return string(buf[:n]), nil
}

// earlierName returns the path under which a hard-linked inode was first seen, or "" if it has not been seen before.
func (w *walker) earlierName(id inode, path string, names uint32) string {
	first, ok := w.linked[id]
	if !ok {
		w.linked[id] = firstName{path, names - 1}
		return ""
	}
	first.missing--
	w.linked[id] = first
	if first.missing == 0 {
		delete(w.linked, id)
	}
	return first.path
}

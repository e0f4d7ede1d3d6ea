//go:build linux

// Package untar extracts untrusted archives. It is shared by images, artifacts, sticky disks and volume archives; each caller
// decides only which entries to accept and which metadata to keep.
//
// Whatever the entries say, nothing outside of the directory is changed, because tree.Root follows no link.
package untar

import (
	"archive/tar"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"time"

	securejoin "github.com/cyphar/filepath-securejoin"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/storage/tree"
)

// XattrPrefix begins the PAX record of an extended attribute.
const XattrPrefix = "SCHILY.xattr."

const bufferBytes = 256 << 10

// Errors for an archive entry that conflicts with an earlier entry.
var (
	ErrBelowFile = errors.New("it lies below a link or a file")
	ErrDirectory = errors.New("it is in the archive both as a directory and as a file")
)

// Each calls do for the entries of a tar archive. It does not read past the end mark.
func Each(ctx context.Context, r io.Reader, do func(h *tar.Header, data io.Reader) error) error {
	archive := tar.NewReader(r)
	for ctx.Err() == nil {
		h, err := archive.Next()
		if err == io.EOF {
			return nil
		}
		if err == nil || errors.Is(err, tar.ErrInsecurePath) { // safe: Writer keeps every path inside its directory
			err = do(h, archive)
		}
		if err != nil {
			return err
		}
	}
	return context.Cause(ctx)
}

// Entry converts a tar header to a tree entry, leaving out extended attributes.
func Entry(h *tar.Header) (*tree.Entry, error) {
	e := &tree.Entry{Path: path.Clean(h.Name), Mode: uint32(h.Mode & 0o7777), UID: uint32(h.Uid), GID: uint32(h.Gid)}
	e.ModTime = tree.Nanoseconds(h.ModTime.Unix(), int64(h.ModTime.Nanosecond()))
	e.Rdev = unix.Mkdev(uint32(h.Devmajor), uint32(h.Devminor))
	switch h.Typeflag {
	case tar.TypeReg, tar.TypeGNUSparse, tar.TypeCont:
		e.Mode |= tree.TypeRegular
	case tar.TypeDir, 'D': // a directory in an incremental archive of GNU tar
		e.Mode |= tree.TypeDir
	case tar.TypeSymlink:
		e.Mode |= tree.TypeSymlink
		e.Target = h.Linkname
	case tar.TypeLink:
		e.LinkTo = path.Clean(h.Linkname)
	case tar.TypeFifo:
		e.Mode |= tree.TypeFIFO
	case tar.TypeChar:
		e.Mode |= tree.TypeChar
	case tar.TypeBlock:
		e.Mode |= tree.TypeBlock
	default:
		return nil, fmt.Errorf("%.200q in the archive is of the unknown type %q", h.Name, h.Typeflag)
	}
	return e, nil
}

// Ordinary is like Entry, and refuses devices and pipes.
func Ordinary(h *tar.Header) (*tree.Entry, error) {
	switch h.Typeflag {
	case tar.TypeFifo, tar.TypeChar, tar.TypeBlock:
		return nil, fmt.Errorf("the entry %q is not a file, directory or link", h.Name)
	}
	return Entry(h)
}

// Own returns an entry that belongs to this process's user and has the current time.
func Own(name string, mode uint32) *tree.Entry {
	return &tree.Entry{Path: name, Mode: mode, UID: uint32(os.Geteuid()), GID: uint32(os.Getegid()), ModTime: time.Now().UnixNano()}
}

// Writer fills a directory to which nobody else writes.
type Writer struct {
	*tree.Root
	Dir string
	// Room is called before size bytes of disk space are used. It can return an error to refuse the write.
	Room func(size int64) error
	// directories get their metadata last, because each new entry changes their times and would inherit their ACLs.
	directories *tree.List
	buffer      []byte
}

// New returns a writer for an empty directory, which is private unless an entry "." says otherwise. The caller must close it.
func New(dir string) (*Writer, error) {
	w := &Writer{Root: tree.NewRoot(dir), Dir: dir, Room: func(int64) error { return nil }, buffer: make([]byte, bufferBytes)}
	// The files must not inherit a group or an ACL from above the directory.
	err := w.SetMetadata(Own(".", tree.TypeDir|0o700))
	if err == nil {
		w.directories, err = tree.NewList(dir)
	}
	w.Fresh = true
	return w, err
}

// Close frees what the writer holds.
func (w *Writer) Close() {
	w.Root.Close()
	_ = w.directories.Close() // it is a temporary file
}

// Resolve follows the symbolic links above name as if the directory were the root of the file system.
func (w *Writer) Resolve(name string) (string, error) {
	if err := tree.CheckPath(name); err != nil || w.Reaches(name) {
		return name, err
	}
	parent, err := securejoin.SecureJoin(w.Dir, path.Dir(name))
	if err != nil {
		return "", err
	}
	return filepath.Rel(w.Dir, path.Join(parent, path.Base(name)))
}

// Add writes an entry, reading its content from data until EOF. If the entry has a Size, all-zero pages are left as holes in a sparse file.
func (w *Writer) Add(ctx context.Context, e *tree.Entry, data io.Reader) error {
	f, err := w.create(e)
	if f != nil {
		err = errors.Join(w.fill(ctx, f, e.Size > 0, data), f.Close())
	}
	switch {
	case err != nil || e.LinkTo != "":
		return err
	case e.IsDir():
		return w.directories.Add(e)
	}
	return w.SetMetadata(e)
}

// create makes an entry with the directories above it. As with tar, it replaces a file of the same name.
func (w *Writer) create(e *tree.Entry) (*os.File, error) {
	if err := w.Room(tree.EntryBytes); err != nil {
		return nil, err
	}
	f, err := w.Create(e)
	switch {
	case errors.Is(err, unix.ENOTDIR) || errors.Is(err, unix.ELOOP):
		err = fmt.Errorf("%q: %w", e.Path, ErrBelowFile)
	case errors.Is(err, fs.ErrExist) && w.Type(e.Path) == tree.TypeDir:
		err = fmt.Errorf("%q: %w", e.Path, ErrDirectory)
	case errors.Is(err, fs.ErrExist):
		err = w.Remove(e.Path)
	case errors.Is(err, fs.ErrNotExist) && !w.Reaches(e.Path):
		parent := &tree.Entry{Path: path.Dir(e.Path), Mode: tree.TypeDir | 0o755, UID: e.UID, GID: e.GID, ModTime: e.ModTime}
		_, err = w.create(parent)
		if err == nil {
			err = w.directories.Add(parent) // a later tar entry for this directory overrides this metadata
		}
	default:
		return f, err
	}
	if err != nil {
		return nil, err
	}
	return w.Create(e)
}

func (w *Writer) fill(ctx context.Context, f *os.File, holes bool, data io.Reader) error {
	for offset := int64(0); ctx.Err() == nil; {
		n, end := data.Read(w.buffer)
		if end != nil && end != io.EOF {
			return end
		}
		err := w.Room(int64(n))
		if err == nil && holes {
			err = tree.WriteSparse(f, w.buffer[:n], offset)
		} else if err == nil {
			_, err = f.WriteAt(w.buffer[:n], offset)
		}
		if err != nil || end != nil {
			return err
		}
		offset += int64(n)
	}
	return context.Cause(ctx)
}

// Finish gives the directories their metadata.
func (w *Writer) Finish() error {
	closed := map[string]*tree.Entry{} // directories whose final mode would lock this user out
	for e, err := range w.directories.All {
		switch {
		case err != nil:
		case w.Type(e.Path) != tree.TypeDir: // the caller has removed it
		case e.Mode&0o100 == 0 && os.Geteuid() != 0:
			closed[e.Path] = e
		default:
			delete(closed, e.Path)
			err = w.SetMetadata(e)
		}
		if err != nil {
			return err
		}
	}
	for _, name := range slices.Backward(slices.SortedFunc(maps.Keys(closed), tree.Compare)) {
		if err := w.SetMetadata(closed[name]); err != nil {
			return err
		}
	}
	return nil
}

// Commit is like Finish, and also flushes the files to disk.
func (w *Writer) Commit() error {
	top, err := os.Open(w.Dir)
	if err != nil {
		return err
	}
	defer top.Close()
	if err := w.Finish(); err != nil {
		return err
	}
	return os.NewSyscallError("syncfs", unix.Syncfs(int(top.Fd())))
}

package unpack

import (
	"archive/tar"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/internal/subpath"
)

// writer makes the files of one layer.
type writer struct {
	ctx     context.Context
	tar     *tar.Reader
	take    func(int64) error
	root    *os.Root
	top     *openDirectory
	known   map[string]*openDirectory // open directories, by the path that was looked up
	stamps  map[string]stamp          // applied last, because writing into a directory changes its mtime
	implied map[string]bool           // directories without a tar entry of their own
	rest    Rest
	sparse  int64 // total apparent size of sparse files
	buf     []byte
	uid     int
	gid     int
	umask   uint32
}

// stamp is the mode and mtime to set on a directory once it is filled.
type stamp struct {
	mode uint32
	time time.Time
}

func stampOf(h *tar.Header) stamp { return stamp{uint32(h.Mode & 0o7777), h.ModTime} }

// newDirMode is the mode of a new directory, unless a tar entry sets another.
const newDirMode = 0o755

// put calls make to create base in d. If an earlier entry has that name, put removes it and calls make again.
func (w *writer) put(d *openDirectory, base string, make func() error) error {
	err := make()
	if errors.Is(err, unix.EEXIST) {
		if err = w.clear(d, base); err == nil {
			err = make()
		}
	}
	return err
}

// clear removes the file or directory base from d.
func (w *writer) clear(d *openDirectory, base string) error {
	w.forget(d) // cached paths may lead through the entry that is removed
	err := unix.Unlinkat(d.fd, base, 0)
	if err == nil || errors.Is(err, unix.ENOENT) {
		return nil
	}
	gone := join(d.path, base)
	below := func(name string) bool { return subpath.Within(name, gone) }
	maps.DeleteFunc(w.stamps, func(name string, _ stamp) bool { return below(name) })
	maps.DeleteFunc(w.implied, func(name string, _ bool) bool { return below(name) })
	return w.root.RemoveAll(gone)
}

// mkdir creates a directory, or updates the metadata of an existing one.
func (w *writer) mkdir(d *openDirectory, base string, h *tar.Header) error {
	name := join(d.path, base)
	err := unix.Mkdirat(d.fd, base, newDirMode)
	if errors.Is(err, unix.EEXIST) {
		err = w.replaceByDir(d, base)
	}
	if err != nil {
		return err
	}
	delete(w.implied, name)
	w.stamps[name] = stampOf(h)
	if err := w.chown(d, base, h); err != nil {
		return err
	}
	return w.xattrs(d, base, h)
}

// replaceByDir replaces base with a directory, unless it already is one. The new directory is opaque, because the
// entry that it replaces hid the lower layers too.
func (w *writer) replaceByDir(d *openDirectory, base string) error {
	var st unix.Stat_t
	if err := unix.Fstatat(d.fd, base, &st, unix.AT_SYMLINK_NOFOLLOW); err != nil || st.Mode&unix.S_IFMT == unix.S_IFDIR {
		return err
	}
	if err := w.clear(d, base); err != nil {
		return err
	}
	if err := unix.Mkdirat(d.fd, base, newDirMode); err != nil {
		return err
	}
	return w.mark(procPath(d.fd, base))
}

// writeWhiteout creates an overlayfs whiteout, which hides base in the lower layers.
func (w *writer) writeWhiteout(d *openDirectory, base string) error {
	if base == "" || base == "." || base == ".." {
		return errors.New("the layer hides a file without a name")
	}
	err := unix.Mknodat(d.fd, base, unix.S_IFCHR, 0)
	if !errors.Is(err, unix.EEXIST) {
		return err
	}
	var st unix.Stat_t
	if err := unix.Fstatat(d.fd, base, &st, unix.AT_SYMLINK_NOFOLLOW); err != nil || st.Mode&unix.S_IFMT != unix.S_IFDIR {
		return err
	}
	return w.mark(procPath(d.fd, base))
}

// opaque marks d as opaque, which hides the content that lower layers have there.
func (w *writer) opaque(d *openDirectory) error { return w.mark(procPath(d.fd, ".")) }

// The extended attributes that mark an opaque directory. The second is for unprivileged mounts with userxattr.
const (
	opaqueRoot = "trusted.overlay.opaque"
	opaqueUser = "user.overlay.opaque"
)

// mark marks a directory as opaque. Without privileges, it falls back to the user.* attribute.
func (w *writer) mark(file string) error {
	err := unix.Setxattr(file, opaqueRoot, []byte("y"), 0)
	if errors.Is(err, unix.EPERM) {
		err = unix.Setxattr(file, opaqueUser, []byte("y"), 0)
	}
	if err != nil {
		return fmt.Errorf("mark a directory as opaque: %w", err)
	}
	return nil
}

// file writes a regular file.
func (w *writer) file(d *openDirectory, base string, h *tar.Header) error {
	sparse := isSparse(h)
	if sparse {
		w.sparse += h.Size
		if w.sparse > maxSparse {
			return fmt.Errorf("the layer has sparse files of more than %d GB", maxSparse>>30)
		}
	}
	if !sparse && w.take != nil && h.Size > 0 {
		if err := w.take(h.Size); err != nil {
			return err
		}
	}
	mode := uint32(h.Mode & 0o7777)
	fd := -1
	err := w.put(d, base, func() (err error) {
		fd, err = unix.Openat(d.fd, base, unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL|unix.O_NOFOLLOW|unix.O_CLOEXEC, mode&0o777)
		return err
	})
	if err != nil {
		return err
	}
	err = w.content(fd, h.Size, sparse)
	owned := h.Uid == w.uid && h.Gid == w.gid
	if err == nil && !owned {
		err = w.ignoreEPERM(unix.Fchown(fd, h.Uid, h.Gid))
	}
	if err == nil && (mode&0o7000 != 0 || mode&w.umask != 0) { // after chown, which clears setuid
		err = unix.Fchmod(fd, mode)
	}
	closeErr := unix.Close(fd)
	if err == nil {
		err = closeErr
	}
	if err == nil { // after chown, which clears capabilities
		err = w.xattrs(d, base, h)
	}
	if err != nil {
		return err
	}
	return w.times(d, base, h.ModTime)
}

func isSparse(h *tar.Header) bool {
	if h.Typeflag == tar.TypeGNUSparse {
		return true
	}
	for k := range h.PAXRecords {
		if strings.HasPrefix(k, "GNU.sparse.") {
			return true
		}
	}
	return false
}

var zeros [64 << 10]byte

// content copies the current file of the tar. Blocks of zeros in a sparse file stay holes.
func (w *writer) content(fd int, size int64, sparse bool) error {
	for at := int64(0); at < size; {
		if err := w.ctx.Err(); err != nil {
			return context.Cause(w.ctx)
		}
		b := w.buf[:min(int64(len(w.buf)), size-at)]
		if sparse {
			b = b[:min(len(b), len(zeros))]
		}
		if _, err := io.ReadFull(w.tar, b); err != nil {
			return damaged(err)
		}
		at += int64(len(b))
		if sparse {
			if bytes.Equal(b, zeros[:len(b)]) {
				if _, err := unix.Seek(fd, int64(len(b)), io.SeekCurrent); err != nil {
					return err
				}
				continue
			}
			if w.take != nil {
				if err := w.take(int64(len(b))); err != nil {
					return err
				}
			}
		}
		w.rest.Bytes += int64(len(b))
		for len(b) > 0 {
			n, err := unix.Write(fd, b)
			if err != nil && !errors.Is(err, unix.EINTR) {
				return err
			}
			b = b[max(n, 0):]
		}
	}
	if sparse {
		return unix.Ftruncate(fd, size)
	}
	return nil
}

// setMetadata sets the owner, mode, extended attributes and time of a symbolic link, device or pipe.
func (w *writer) setMetadata(d *openDirectory, base string, h *tar.Header) error {
	if err := w.chown(d, base, h); err != nil {
		return err
	}
	if h.Typeflag != tar.TypeSymlink {
		if err := unix.Fchmodat(d.fd, base, uint32(h.Mode&0o7777), 0); err != nil {
			return err
		}
	}
	if err := w.xattrs(d, base, h); err != nil {
		return err
	}
	return w.times(d, base, h.ModTime)
}

func (w *writer) chown(d *openDirectory, base string, h *tar.Header) error {
	if h.Uid == w.uid && h.Gid == w.gid {
		return nil
	}
	return w.ignoreEPERM(unix.Fchownat(d.fd, base, h.Uid, h.Gid, unix.AT_SYMLINK_NOFOLLOW))
}

// ignoreEPERM ignores EPERM when not running as root.
func (w *writer) ignoreEPERM(err error) error {
	if errors.Is(err, unix.EPERM) && w.uid != 0 {
		return nil
	}
	return err
}

func (w *writer) times(d *openDirectory, base string, t time.Time) error {
	ts := unix.NsecToTimespec(t.UnixNano())
	return unix.UtimesNanoAt(d.fd, base, []unix.Timespec{ts, ts}, unix.AT_SYMLINK_NOFOLLOW)
}

const paxXattr = "SCHILY.xattr."

// xattrs sets extended attributes. It skips overlayfs's own, with which an image could redirect its paths to files
// of other layers.
func (w *writer) xattrs(d *openDirectory, base string, h *tar.Header) error {
	for key, value := range h.PAXRecords {
		name, ok := strings.CutPrefix(key, paxXattr)
		if !ok || strings.HasPrefix(name, "trusted.overlay.") || strings.HasPrefix(name, "user.overlay.") {
			continue
		}
		err := unix.Lsetxattr(procPath(d.fd, base), name, []byte(value), 0)
		if errors.Is(err, unix.ENOTSUP) || errors.Is(err, unix.EPERM) && (w.uid != 0 || !strings.HasPrefix(name, "security.capability")) {
			w.rest.Skipped++
			continue
		}
		if err != nil {
			return fmt.Errorf("attribute %s: %w", name, err)
		}
	}
	return nil
}

// stampDirs sets the modes and times of directories, deepest first, because a parent's mode may lock out a
// non-root user.
func (w *writer) stampDirs() error {
	names := slices.Sorted(maps.Keys(w.stamps))
	slices.Reverse(names)
	for _, name := range names {
		s, base := w.stamps[name], path.Base(name) // "." for the top
		d, err := w.dir(parentOf(name), false)
		if err != nil {
			return err
		}
		if s.mode != newDirMode || w.umask&newDirMode != 0 || name == "" {
			if err := unix.Fchmodat(d.fd, base, s.mode, 0); err != nil {
				return err
			}
		}
		if err := w.times(d, base, s.time); err != nil {
			return err
		}
		w.trim()
	}
	return nil
}

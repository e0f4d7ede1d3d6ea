package tree

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// Root modifies the files below a directory that has no other writers. It never leaves that directory and, unlike os.Root,
// follows no symbolic links at all, so untrusted entries are safe. It is not safe for concurrent use.
type Root struct {
	warnings
	// Fresh promises that the tree is not in use yet, and that its files have no old extended attributes to remove. Root can
	// then skip half of the system calls for a small file.
	Fresh bool
	// Strict turns a failure to set a file's owner or capabilities from a warning into an error.
	Strict bool
	path   string
	// open holds the directories from the root to the last path's parent, because the next path is usually near.
	open []openDir
}

type openDir struct {
	name string
	fd   int
}

// NewRoot returns the root at path. The caller must close it.
func NewRoot(path string) *Root { return &Root{path: path} }

// Close closes the directories that are open. The root can be used again.
func (r *Root) Close() { r.closeFrom(0) }

func (r *Root) closeFrom(level int) {
	for _, d := range r.open[level:] {
		_ = unix.Close(d.fd)
	}
	r.open = r.open[:level]
}

// locate returns a path's parent directory and base name. The directory stays open until the next call.
func (r *Root) locate(path string) (dir int, name string, err error) {
	if err := CheckPath(path); err != nil {
		return -1, "", err
	}
	dir, name = unix.AT_FDCWD, r.path
	level := 0
	if path != "." {
		for next := range strings.SplitSeq(path, "/") {
			if level == len(r.open) || r.open[level].name != name {
				r.closeFrom(level)
				fd, err := unix.Openat(dir, name, unix.O_PATH|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
				if err != nil {
					return -1, "", err
				}
				r.open = append(r.open, openDir{name, fd})
			}
			dir, name = r.open[level].fd, next
			level++
		}
	}
	r.closeFrom(level) // the caller may remove the deeper directories
	return dir, name, nil
}

// at calls do with the parent directory and base name of a path, and adds context to its error.
func (r *Root) at(op, path string, do func(dir int, name string) error) error {
	dir, name, err := r.locate(path)
	if err == nil {
		err = do(dir, name)
	}
	if err != nil {
		return &fs.PathError{Op: op, Path: strconv.Quote(r.path + "/" + path), Err: err}
	}
	return nil
}

// openRegular opens a regular file, which must have the given inode unless that is 0. It checks the file type first, because
// merely opening a device or a FIFO has side effects.
func openRegular(dir int, name string, flags int, inode uint64) (int, error) {
	handle, err := unix.Openat(dir, name, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return -1, err
	}
	defer unix.Close(handle)
	var st unix.Stat_t
	if err := unix.Fstat(handle, &st); err != nil {
		return -1, err
	}
	if st.Mode&TypeMask != TypeRegular || inode != 0 && st.Ino != inode {
		return -1, unix.ENOENT
	}
	path := "/proc/self/fd/" + strconv.Itoa(handle)
	fd, err := unix.Open(path, flags|unix.O_NOATIME|unix.O_CLOEXEC, 0)
	if errors.Is(err, unix.EPERM) { // only the file's owner may use O_NOATIME
		return unix.Open(path, flags|unix.O_CLOEXEC, 0)
	}
	return fd, err
}

// OpenFile opens a regular file for reading and writing.
func (r *Root) OpenFile(path string) (f *os.File, err error) {
	err = r.at("open", path, func(dir int, name string) error {
		fd, err := openRegular(dir, name, unix.O_RDWR, 0)
		if err == nil {
			f = os.NewFile(uintptr(fd), filepath.Join(r.path, path))
		}
		return err
	})
	return f, err
}

// Create creates an entry's file without setting its metadata. If the entry HasData, it returns the open file, which is sparse
// and already has the entry's size. The path must not exist yet, unless it is a directory.
func (r *Root) Create(e *Entry) (f *os.File, err error) {
	if e.LinkTo != "" {
		return nil, r.link(e)
	}
	err = r.at("create", e.Path, func(dir int, name string) error {
		switch e.Type() {
		case TypeDir:
			if typeAt(dir, name) == TypeDir {
				return nil
			}
			return unix.Mkdirat(dir, name, 0o700)
		case TypeSymlink:
			return unix.Symlinkat(e.Target, dir, name)
		case TypeFIFO, TypeChar, TypeBlock:
			return unix.Mknodat(dir, name, e.Type()|0o600, int(e.Rdev))
		case TypeRegular:
			mode := uint32(0o600)
			if r.Fresh {
				mode |= e.Mode & 0o755
			}
			fd, err := unix.Openat(dir, name, unix.O_RDWR|unix.O_CREAT|unix.O_EXCL|unix.O_CLOEXEC, mode)
			if err != nil {
				return err
			}
			if e.Size != 0 {
				err = unix.Ftruncate(fd, e.Size)
			}
			if err != nil {
				return errors.Join(err, unix.Close(fd))
			}
			f = os.NewFile(uintptr(fd), filepath.Join(r.path, e.Path))
			return nil
		}
		return fmt.Errorf("the mode %#o is of no known type of file", e.Mode)
	})
	return f, err
}

// typeAt returns the type of a file, or 0 if there is none.
func typeAt(dir int, name string) uint32 {
	var st unix.Stat_t
	_ = unix.Fstatat(dir, name, &st, unix.AT_SYMLINK_NOFOLLOW)
	return st.Mode & TypeMask
}

// Type returns the type of the file at path, or 0 if there is none.
func (r *Root) Type(path string) uint32 {
	dir, name, err := r.locate(path)
	if err != nil {
		return 0
	}
	return typeAt(dir, name)
}

// Reaches reports whether all ancestors of path are directories.
func (r *Root) Reaches(path string) bool {
	_, _, err := r.locate(path)
	return err == nil
}

func (r *Root) link(e *Entry) error {
	first := NewRoot(r.path)
	defer first.Close()
	return r.at("link", e.Path, func(dir int, name string) error {
		return first.at("to", e.LinkTo, func(firstDir int, firstName string) error {
			return unix.Linkat(firstDir, firstName, dir, name, 0)
		})
	})
}

// Remove removes a path with all that is below it, if it exists.
func (r *Root) Remove(path string) error {
	return r.at("remove", path, func(dir int, name string) error { return os.RemoveAll(pathAt(dir, name)) })
}

// Rename gives a file another name in its directory.
func (r *Root) Rename(path, newName string) error {
	return r.at("rename", path, func(dir int, name string) error {
		if path == "." || CheckPath(newName) != nil || strings.Contains(newName, "/") {
			return unix.EINVAL
		}
		return unix.Renameat(dir, name, dir, newName)
	})
}

// SetMetadata gives a file the owner, attributes, mode and time of e. Call it after writing the content, because a write resets
// some of them. Metadata that this user or file system cannot set causes a warning.
func (r *Root) SetMetadata(e *Entry) error {
	return r.at("set the owner, mode and attributes of", e.Path, func(dir int, name string) error {
		var st unix.Stat_t
		err := unix.Fstatat(dir, name, &st, unix.AT_SYMLINK_NOFOLLOW)
		if err != nil || st.Mode&TypeMask != e.Type() { // chmod would follow a link
			return errors.New("it is missing, or of another type")
		}
		mode := e.Mode &^ TypeMask
		settled := r.Fresh && st.Uid == e.UID && st.Gid == e.GID && st.Mode == e.Mode && len(e.Xattrs) == 0
		if !settled {
			err = unix.Fchownat(dir, name, int(e.UID), int(e.GID), unix.AT_SYMLINK_NOFOLLOW)
		}
		if refused(err) && !r.Strict {
			r.warn("files cannot be given to their owners here: %v", err)
			mode &^= unix.S_ISUID | unix.S_ISGID
		} else if err != nil {
			return err
		}
		if err := r.writeXattrs(pathAt(dir, name), e); err != nil {
			return err
		}
		if !settled && e.Type() != TypeSymlink {
			if err := unix.Fchmodat(dir, name, mode, 0); err != nil {
				return err
			}
		}
		times := []unix.Timespec{{Nsec: unix.UTIME_OMIT}, unix.NsecToTimespec(e.ModTime)}
		return unix.UtimesNanoAt(dir, name, times, unix.AT_SYMLINK_NOFOLLOW)
	})
}

// Sync makes one regular file or directory durable.
func (r *Root) Sync(path string) error {
	return r.at("sync", path, func(dir int, name string) error {
		if kind := typeAt(dir, name); kind != TypeDir && kind != TypeRegular {
			return nil // a later change replaced the file, so there is nothing to sync
		}
		fd, err := unix.Openat(dir, name, unix.O_RDONLY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
		if err != nil {
			return err
		}
		return errors.Join(unix.Fsync(fd), unix.Close(fd))
	})
}

package tree

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// maxLeft bounds the names that AddMissing returns.
const maxLeft = 20

// AddMissing moves into the directory to what from has and it lacks, and replaces nothing. It returns some of the files that it has
// left in from, because to has others of their names. Others may write to to meanwhile, but not to from. An interrupted call can
// be repeated. One that fails removes the files that it has added, which would otherwise hide the newer ones of a later call.
func AddMissing(from, to string) (left []string, err error) {
	source, err := os.Open(from)
	if err != nil {
		return nil, err
	}
	defer source.Close()
	target, err := os.Open(to)
	if err != nil {
		return nil, err
	}
	defer target.Close()
	a := &addition{added: map[string]unix.Stat_t{}}
	if err := a.addMissing(source, target, ""); err != nil {
		return nil, errors.Join(err, a.undo(to))
	}
	return a.left, os.NewSyscallError("syncfs", unix.Syncfs(int(target.Fd())))
}

// addition is one call of AddMissing. Its paths are relative.
type addition struct {
	left  []string
	added map[string]unix.Stat_t
}

// undo removes the added files that nobody has changed since.
func (a *addition) undo(dir string) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	for name, was := range a.added {
		if now, gone := root.Lstat(name); gone == nil && now.Size() == was.Size && now.ModTime().UnixNano() == was.Mtim.Nano() {
			err = errors.Join(err, root.Remove(name))
		}
	}
	return err
}

// DatabaseOf returns the SQLite database whose journal a file would be, or "". The journal of one copy would damage another.
func DatabaseOf(name string) string {
	for _, suffix := range []string{"-wal", "-shm", "-journal"} {
		if database, found := strings.CutSuffix(name, suffix); found {
			return database
		}
	}
	return ""
}

func (a *addition) addMissing(from, to *os.File, at string) error {
	names, err := from.Readdirnames(-1)
	if err != nil {
		return err
	}
	// Journals come first, while the target shows whether it has a database of its own.
	slices.SortStableFunc(names, func(x, y string) int { return len(DatabaseOf(y)) - len(DatabaseOf(x)) })
	for _, name := range names {
		var own, other unix.Stat_t
		if err := unix.Fstatat(int(from.Fd()), name, &own, unix.AT_SYMLINK_NOFOLLOW); err != nil {
			return fmt.Errorf("%s: %w", path.Join(at, name), err)
		}
		exists := func(name string) bool {
			return unix.Fstatat(int(to.Fd()), name, &other, unix.AT_SYMLINK_NOFOLLOW) == nil
		}
		isDir := own.Mode&unix.S_IFMT == unix.S_IFDIR
		switch {
		case !exists(name) && (isDir || !exists(DatabaseOf(name))):
			if err = moveOver(from, to, name, &own); err == nil && !isDir {
				a.added[path.Join(at, name)] = own
			}
		case isDir && other.Mode&unix.S_IFMT == unix.S_IFDIR:
			err = errNotMoved
		case (own.Size != other.Size || own.Mtim != other.Mtim) && len(a.left) < maxLeft:
			a.left = append(a.left, path.Join(at, name))
		}
		if errors.Is(err, errNotMoved) {
			if err = a.addBelow(from, to, at, name); err != nil {
				return err
			}
		} else if err != nil {
			return fmt.Errorf("%s: %w", path.Join(at, name), err)
		}
	}
	return nil
}

// errNotMoved says that the target has the directory, and that its entries have yet to be added.
var errNotMoved = errors.New("the directory's entries are not moved")

func (a *addition) addBelow(from, to *os.File, at, name string) error {
	source, err := openAt(from, name, unix.O_DIRECTORY)
	if err != nil {
		return err
	}
	defer source.Close()
	target, err := openAt(to, name, unix.O_DIRECTORY)
	if err != nil {
		return err
	}
	defer target.Close()
	return a.addMissing(source, target, path.Join(at, name))
}

func openAt(dir *os.File, name string, flags int) (*os.File, error) {
	fd, err := unix.Openat(int(dir.Fd()), name, flags|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return nil, &os.PathError{Op: "open", Path: name, Err: err}
	}
	return os.NewFile(uintptr(fd), name), nil
}

// moveOver renames an entry. If the target is on another file system, it makes a copy there, which for a directory is empty.
func moveOver(from, to *os.File, name string, st *unix.Stat_t) error {
	source, target := int(from.Fd()), int(to.Fd())
	if err := unix.Renameat2(source, name, target, name, unix.RENAME_NOREPLACE); !errors.Is(err, unix.EXDEV) {
		return err
	}
	switch st.Mode & unix.S_IFMT {
	case unix.S_IFREG:
		return copyOver(from, to, name, st)
	case unix.S_IFLNK:
		text := make([]byte, unix.PathMax)
		n, err := unix.Readlinkat(source, name, text)
		if err != nil {
			return err
		}
		return errors.Join(unix.Symlinkat(string(text[:n]), target, name), unix.Fchownat(target, name, int(st.Uid), int(st.Gid), unix.AT_SYMLINK_NOFOLLOW))
	case unix.S_IFDIR:
		if err := unix.Mkdirat(target, name, 0o700); err != nil {
			return err
		}
		made, err := openAt(to, name, unix.O_DIRECTORY)
		if err != nil {
			return err
		}
		defer made.Close()
		if err := setOwner(made, st); err != nil {
			return err
		}
		return errNotMoved
	}
	return nil // it holds no data
}

// copyOver gives the copy of a file its name only when it is whole.
func copyOver(from, to *os.File, name string, st *unix.Stat_t) error {
	in, err := openAt(from, name, unix.O_RDONLY)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := openAt(to, ".", unix.O_TMPFILE|unix.O_WRONLY)
	if err != nil {
		return err
	}
	defer out.Close()
	if _, err := io.Copy(out, in); err != nil {
		return err
	}
	unnamed := fmt.Sprint("/proc/self/fd/", out.Fd())
	if err := errors.Join(setOwner(out, st), unix.UtimesNano(unnamed, []unix.Timespec{st.Atim, st.Mtim})); err != nil {
		return err
	}
	return unix.Linkat(unix.AT_FDCWD, unnamed, int(to.Fd()), name, unix.AT_SYMLINK_FOLLOW)
}

func setOwner(f *os.File, st *unix.Stat_t) error {
	return errors.Join(f.Chown(int(st.Uid), int(st.Gid)), unix.Fchmod(int(f.Fd()), st.Mode&0o7777))
}

package entry

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// Anonymous is an anonymous volume, which belongs to a single task.
type Anonymous struct {
	// Dir is the volume's path on the host. It is created if missing, as a file if the image has a file at the
	// target.
	Dir string
	// NoCopy leaves a new volume empty, instead of seeding it with the image's files.
	NoCopy bool
}

// Merge copies the image's files at Path into Dir. Names that already exist in Dir are kept.
type Merge struct {
	Path, Dir string
	// Work is a staging directory on the same file system as Dir, out of reach of any task. Its existence shows that the merge is done.
	Work string
}

// fill seeds empty volumes with the image's files.
func (i *Image) fill(root, uid int) error {
	finish := func(draft string) error { return share(draft, uid, i.Groups) }
	for path, dir := range i.Volumes {
		if err := fillVolume(root, path, dir, finish); err != nil {
			return fmt.Errorf("the volume at %s: %w", path, err)
		}
	}
	for path, v := range i.Anonymous {
		if err := v.fill(root, path, finish); err != nil {
			return fmt.Errorf("the volume at %s: %w", path, err)
		}
	}
	if i.Local != nil {
		if err := i.Local.run(root); err != nil {
			return fmt.Errorf("the image's %s: %w", i.Local.Path, err)
		}
	}
	return nil
}

func (v Anonymous) fill(root int, path string, finish func(draft string) error) error {
	if f, err := openInRoot(root, path, unix.O_PATH); err == nil {
		defer f.Close()
		if info, err := f.Stat(); err == nil && info.Mode().IsRegular() {
			return v.fillFile(f)
		}
	}
	if err := os.MkdirAll(v.Dir, 0o755); err != nil || v.NoCopy {
		return err
	}
	return fillVolume(root, path, v.Dir, finish)
}

// fillFile initializes a single-file volume with a copy of the image's file, on first use only.
func (v Anonymous) fillFile(f *os.File) error {
	if _, err := os.Lstat(v.Dir); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	from, err := os.Readlink(fmt.Sprint("/proc/self/fd/", f.Fd())) // the path with the image's symbolic links resolved
	draft := v.Dir + ".draft"
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(v.Dir), 0o755); err != nil {
		return err
	}
	if err := os.RemoveAll(draft); err != nil {
		return err
	}
	if err := copyEntry(from, draft); err != nil {
		return err
	}
	return os.Rename(draft, v.Dir)
}

// run copies to a staging directory and then renames the entries into Dir, because a task may have put symbolic
// links in Dir.
func (m *Merge) run(root int) error {
	from, err := openInRoot(root, m.Path, unix.O_RDONLY|unix.O_DIRECTORY)
	if err != nil {
		return nil // most images have no such directory
	}
	defer from.Close()
	if _, err := os.Lstat(m.Work); err == nil {
		return nil
	}
	draft := m.Work + ".draft"
	if err := os.RemoveAll(draft); err != nil {
		return err
	}
	if err := copyTree(fmt.Sprint("/proc/self/fd/", from.Fd()), draft); err != nil {
		return err
	}
	if err := moveEntries(draft, m.Dir); err != nil {
		return err
	}
	if err := os.RemoveAll(draft); err != nil {
		return err
	}
	return os.Mkdir(m.Work, 0o700)
}

// hasFiles reports whether the image has a directory with something in it at path.
func hasFiles(root int, path string) bool {
	dir, err := openInRoot(root, path, unix.O_RDONLY|unix.O_DIRECTORY)
	if err != nil {
		return false
	}
	defer dir.Close()
	names, _ := dir.Readdirnames(1)
	return len(names) > 0
}

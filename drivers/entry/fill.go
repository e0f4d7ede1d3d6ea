package entry

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// Anonymous is a volume that only one task has.
type Anonymous struct {
	// Dir is made if need be. It is a file where the image has one.
	Dir string
	// NoCopy leaves it empty at first.
	NoCopy bool
}

// Merge adds to a directory what the image has at Path, except the names that it has itself.
type Merge struct {
	Path, Dir string
	// Work is a path on the same file system that no task reaches. It exists once the merge is done.
	Work string
}

// fill gives the image's files to the volumes that are empty.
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
	if f, err := inImage(root, path, unix.O_PATH); err == nil {
		defer f.Close()
		if info, err := f.Stat(); err == nil && info.Mode().IsRegular() {
			return v.fillFile(f)
		}
	}
	if v.NoCopy {
		return os.MkdirAll(v.Dir, 0o755)
	}
	return fillVolume(root, path, v.Dir, finish)
}

// fillFile makes the volume a copy of a file of the image, once.
func (v Anonymous) fillFile(f *os.File) error {
	if _, err := os.Lstat(v.Dir); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	from, err := os.Readlink(fmt.Sprint("/proc/self/fd/", f.Fd())) // the path without the image's links
	draft := v.Dir + ".draft"
	if err := cmp.Or(err, os.MkdirAll(filepath.Dir(v.Dir), 0o755), os.RemoveAll(draft)); err != nil {
		return err
	}
	if err := copyEntry(from, draft); err != nil {
		return err
	}
	return os.Rename(draft, v.Dir)
}

// run copies beside Dir and then only renames, because Dir may hold a task's links.
func (m *Merge) run(root int) error {
	from, err := inImage(root, m.Path, unix.O_RDONLY|unix.O_DIRECTORY)
	if err != nil {
		return nil // as in nearly all images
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
	return cmp.Or(os.RemoveAll(draft), os.Mkdir(m.Work, 0o700))
}

// hasFiles tells whether the image has a directory with something in it at path.
func hasFiles(root int, path string) bool {
	dir, err := inImage(root, path, unix.O_RDONLY|unix.O_DIRECTORY)
	if err != nil {
		return false
	}
	defer dir.Close()
	names, _ := dir.Readdirnames(1)
	return len(names) > 0
}

package entry

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	securejoin "github.com/cyphar/filepath-securejoin"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/storage/tree"
	"github.com/steppe-project/steppe/internal/durable"
)

// Link makes the file at Path a symbolic link into a volume, which the container has at MountPoint and the machine at Dir.
type Link struct {
	Path, MountPoint, Dir string
}

// link makes the image's links. root is its mount, whose changes a container in a user namespace does not get.
func (s *Spec) link(root string) error {
	i := s.Image
	if len(i.Links) > 0 && s.Users != nil {
		root = filepath.Join(i.Dir, "linking")
		if err := i.Mount(root); err != nil {
			return fmt.Errorf("the image's file system cannot be mounted: %w", err)
		}
		defer unix.Unmount(root, 0)
	}
	for _, l := range i.Links {
		if err := l.make(root, filepath.Join(i.changesDir(), Upper)); err != nil {
			return fmt.Errorf("link %s to its volume: %w", l.Path, err)
		}
	}
	return nil
}

func (l Link) make(root, upper string) error {
	name := filepath.Base(l.Path)
	parent, err := securejoin.SecureJoin(root, filepath.Dir(l.Path))
	if err != nil {
		return err
	}
	at := filepath.Join(parent, name)
	info, err := os.Lstat(at)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		err = os.MkdirAll(parent, 0o755)
	case err != nil:
	case durable.Exists(upper + at[len(root):]): // the link of an earlier run, or a file that the app has put in its place
		return nil
	case info.Mode().IsRegular():
		if err = seedFile(at, l.Dir, name); err == nil {
			err = os.Remove(at)
		}
	default:
		err = os.Remove(at)
	}
	if err != nil {
		return err
	}
	return os.Symlink(filepath.Join(l.MountPoint, name), at)
}

// seedFile copies the image's file into a volume that lacks it.
func seedFile(from, dir, name string) error {
	lock, err := LockVolume(dir)
	if err != nil {
		return err
	}
	defer lock.Close()
	draft := besideVolume(dir) + ".draft"
	if err := errors.Join(os.RemoveAll(draft), os.Mkdir(draft, 0o700)); err != nil {
		return err
	}
	defer os.RemoveAll(draft)
	if err := copyEntry(from, filepath.Join(draft, name)); err != nil {
		return err
	}
	_, err = tree.AddMissing(draft, dir)
	return err
}

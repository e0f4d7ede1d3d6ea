package csi

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/shim/tasks"
)

// Expose returns the path by which a task reaches the target that Mount has returned.
//
// A task without a root file system of its own gets that path, so its user must be able to reach it. The file of a
// block device belongs to root and is the machine's, so the task gets another one that its user may open.
func Expose(target string, block bool, t Task) (string, error) {
	dir := filepath.Dir(target)
	switch {
	case t.Isolated && !block, !t.Isolated && t.User == "":
		return target, nil
	case t.Isolated:
		// The driver copies the file with its mode. The inner directory keeps the machine's users away from it.
		private := filepath.Join(dir, "devices")
		path := filepath.Join(private, fileName(t.Task.Name))
		return path, cmp.Or(makeDirs(0o700, private), copyDevice(target, path), os.Chmod(path, 0o666))
	case !block:
		return target, os.Chmod(dir, passable)
	}
	u, err := tasks.LookupUser(t.User)
	if err != nil {
		return "", err
	}
	path := filepath.Join(dir, "device-"+fileName(t.Task.Name))
	return path, cmp.Or(copyDevice(target, path), os.Lchown(path, int(u.UID), int(u.GID)), os.Chmod(dir, passable))
}

// copyDevice replaces a device file. The device's number may have changed with a boot.
func copyDevice(from, to string) error {
	var st unix.Stat_t
	if err := unix.Stat(from, &st); err != nil {
		return fmt.Errorf("device %s: %w", from, err)
	}
	if err := unix.Unlink(to); err != nil && !errors.Is(err, unix.ENOENT) {
		return fmt.Errorf("device %s: %w", to, err)
	}
	if err := unix.Mknod(to, st.Mode&unix.S_IFMT|0o600, int(st.Rdev)); err != nil {
		return fmt.Errorf("device %s: %w", to, err)
	}
	return nil
}

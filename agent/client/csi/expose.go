package csi

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/shim/tasks"
)

// Expose returns the path that a task must use to reach a mounted volume. target is the path that Mount returned.
//
// A task without its own root file system uses the host path, so its user must have access to that path. A block device's file
// belongs to root and is shared by the whole machine, so the task gets a separate device file that its user may open.
func Expose(target string, block bool, t Task) (string, error) {
	dir := filepath.Dir(target)
	switch {
	case t.Isolated && !block, !t.Isolated && t.User == "":
		return target, nil
	case t.Isolated:
		// The driver copies the device file with its mode, so it must be world-accessible. A private directory hides it from
		// the machine's other users.
		private := filepath.Join(dir, "devices")
		path := filepath.Join(private, fileName(t.Task.Name))
		if err := makeDirs(0o700, private); err != nil {
			return path, err
		}
		if err := copyDevice(target, path); err != nil {
			return path, err
		}
		return path, os.Chmod(path, 0o666)
	case !block:
		return target, os.Chmod(dir, passable)
	}
	u, err := tasks.LookupUser(t.User)
	if err != nil {
		return "", err
	}
	path := filepath.Join(dir, "device-"+fileName(t.Task.Name))
	if err := copyDevice(target, path); err != nil {
		return path, err
	}
	if err := os.Lchown(path, int(u.UID), int(u.GID)); err != nil {
		return path, err
	}
	return path, os.Chmod(dir, passable)
}

// copyDevice copies a device file. It replaces any earlier copy, because the device number may have changed at a reboot.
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

package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

func isMounted(path string) bool {
	mounted, _ := mountinfo.Mounted(path)
	return mounted
}

// bind sets a mount's attributes before it attaches the mount. A remount would not reach the copies that propagate
// from the plugin's container to the machine.
func bind(source, target string, readOnly bool) error {
	if isMounted(target) {
		return nil
	}
	fd, err := unix.OpenTree(unix.AT_FDCWD, source, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
	if err != nil {
		return fmt.Errorf("mounting %s: %w", source, err)
	}
	defer unix.Close(fd)
	// If the mount stayed a peer of its source, it would show up below the shared directory's other mounts.
	attributes := &unix.MountAttr{Propagation: unix.MS_PRIVATE}
	if readOnly {
		attributes.Attr_set = unix.MOUNT_ATTR_RDONLY
	}
	if err := unix.MountSetattr(fd, "", unix.AT_EMPTY_PATH, attributes); err != nil {
		return fmt.Errorf("mounting %s: %w", source, err)
	}
	if err := unix.MoveMount(fd, "", unix.AT_FDCWD, target, unix.MOVE_MOUNT_F_EMPTY_PATH); err != nil {
		return fmt.Errorf("mounting at %s: %w", target, err)
	}
	return nil
}

// unbind removes a bind mount. It fails while a process uses the mount.
func unbind(target string) error {
	if !isMounted(target) {
		return nil
	}
	if err := unix.Unmount(target, 0); err != nil {
		return fmt.Errorf("unmounting %s: %w", target, err)
	}
	return nil
}

// openImage opens the file behind a block volume, and gives it the volume's capacity.
func openImage(s *state, v *volume) (*os.File, error) {
	f, err := os.OpenFile(filepath.Join(s.volumeDir(v.ID), "image"), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	if err := f.Truncate(v.Capacity); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// publishDevice mounts a loop device of the volume's image on a file.
func publishDevice(s *state, v *volume, m *mount) error {
	if isMounted(m.Path) {
		return nil
	}
	releaseDevice(s, v, m) // a failed attempt may have left a loop device
	image, err := openImage(s, v)
	if err != nil {
		return err
	}
	defer image.Close()
	config := &unix.LoopConfig{Fd: uint32(image.Fd())}
	if m.ReadOnly {
		config.Info.Flags = unix.LO_FLAGS_READ_ONLY
	}
	// Another process may take the free device first.
	for err = unix.EBUSY; errors.Is(err, unix.EBUSY); {
		err = withDevice("/dev/loop-control", func(control int) error {
			n, err := unix.IoctlRetInt(control, unix.LOOP_CTL_GET_FREE)
			if err != nil {
				return err
			}
			m.Device = fmt.Sprint("/dev/loop", n)
			return withDevice(m.Device, func(fd int) error { return unix.IoctlLoopConfigure(fd, config) })
		})
	}
	if err != nil {
		return fmt.Errorf("setting up a loop device: %w", err)
	}
	if err := errors.Join(s.save(), os.WriteFile(m.Path, nil, 0o600)); err != nil {
		return err
	}
	return bind(m.Device, m.Path, false)
}

// releaseDevice frees a mount's loop device, if the device is still backed by the volume's image.
func releaseDevice(s *state, v *volume, m *mount) {
	var image unix.Stat_t
	if m.Device == "" || unix.Stat(filepath.Join(s.volumeDir(v.ID), "image"), &image) != nil {
		return
	}
	_ = withDevice(m.Device, func(fd int) error {
		info, err := unix.IoctlLoopGetStatus64(fd)
		if err != nil || info.Inode != image.Ino {
			return err
		}
		return unix.IoctlSetInt(fd, unix.LOOP_CLR_FD, 0)
	})
}

func growDevice(s *state, v *volume, m *mount) error {
	image, err := openImage(s, v)
	if err != nil {
		return err
	}
	defer image.Close()
	return withDevice(m.Device, func(fd int) error { return unix.IoctlSetInt(fd, unix.LOOP_SET_CAPACITY, 0) })
}

func withDevice(path string, use func(fd int) error) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	return use(int(f.Fd()))
}

package btrfs

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

const loopControl = "/dev/loop-control"

// Operations that fail with EBUSY are retried, because the kernel releases devices and mounts a moment after their last use,
// and other programs compete for free loop devices.
const (
	busyTries = 100
	busyPause = 20 * time.Millisecond
)

// whileBusy repeats do for as long as it fails with EBUSY, within limits.
func whileBusy(do func() error) error {
	for try := 1; ; try++ {
		err := do()
		if !errors.Is(err, unix.EBUSY) || try == busyTries {
			return err
		}
		time.Sleep(busyPause)
	}
}

func unmount(path string) error {
	return whileBusy(func() error { return unix.Unmount(path, unix.UMOUNT_NOFOLLOW) })
}

// openLoop returns the loop device of a file, and makes one if there is none. The device goes away when it is
// neither open nor mounted.
func openLoop(path string) (device *os.File, err error) {
	file, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	err = whileBusy(func() (err error) {
		if device = findLoop(file); device != nil {
			return nil
		}
		// The loop device keeps the file open, so the lock is held for as long as the device exists.
		if err := unix.Flock(int(file.Fd()), unix.LOCK_EX|unix.LOCK_NB); errors.Is(err, unix.EWOULDBLOCK) {
			return unix.EBUSY
		} else if err != nil {
			return err
		}
		device, err = newLoop(file)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("attach %s to a loop device: %w", path, err)
	}
	return device, nil
}

// findLoop opens the loop device backed by a file, or returns nil. A mount in another namespace can keep such a device alive.
func findLoop(file *os.File) *os.File {
	var st unix.Stat_t
	if unix.Fstat(int(file.Fd()), &st) != nil {
		return nil
	}
	attached, _ := filepath.Glob("/sys/block/loop*/loop") // the pattern is valid
	for _, dir := range attached {
		device, err := os.Open("/dev/" + filepath.Base(filepath.Dir(dir)))
		if err != nil {
			continue
		}
		info, err := unix.IoctlLoopGetStatus64(int(device.Fd()))
		if err == nil && info.Device == st.Dev && info.Inode == st.Ino {
			return device
		}
		_ = device.Close()
	}
	return nil
}

func newLoop(file *os.File) (*os.File, error) {
	control, err := os.OpenFile(loopControl, os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	defer control.Close()
	number, err := unix.IoctlRetInt(int(control.Fd()), unix.LOOP_CTL_GET_FREE)
	if err != nil {
		return nil, err
	}
	device, err := os.OpenFile("/dev/loop"+strconv.Itoa(number), os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	// Direct I/O keeps the data from being cached twice. A block size of 4096 works with any underlying disk.
	config := &unix.LoopConfig{Fd: uint32(file.Fd()), Size: 4096, Info: unix.LoopInfo64{Flags: unix.LO_FLAGS_AUTOCLEAR | unix.LO_FLAGS_DIRECT_IO}}
	if err := unix.IoctlLoopConfigure(int(device.Fd()), config); err != nil {
		return nil, errors.Join(err, device.Close())
	}
	return device, nil
}

// resizeLoop tells a file's device that the file has grown.
func resizeLoop(path string) error {
	device, err := openLoop(path)
	if err != nil {
		return err
	}
	defer device.Close()
	return os.NewSyscallError("resize the loop device", unix.IoctlSetInt(int(device.Fd()), unix.LOOP_SET_CAPACITY, 0))
}

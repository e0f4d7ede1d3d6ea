// Package netns makes, enters and removes network namespaces that are kept alive by a mount.
package netns

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"runtime"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/internal/thread"
)

// Thread is the network namespace of the calling thread.
const Thread = "/proc/thread-self/ns/net"

// OnThread runs f on a locked thread, so that f may change its network namespace. Afterwards the namespace is
// restored, or the thread is discarded if that fails.
func OnThread(f func() error) error {
	return thread.Disposable(func() error {
		home, err := unix.Open(Thread, unix.O_RDONLY|unix.O_CLOEXEC, 0)
		if err != nil {
			return fmt.Errorf("network namespace of this process: %w", err)
		}
		defer unix.Close(home)
		err = f()
		if back := unix.Setns(home, unix.CLONE_NEWNET); back == nil {
			runtime.UnlockOSThread()
		}
		return err
	})
}

// Within runs f in the network namespace that is mounted at path; "" is the machine's.
func Within(path string, f func() error) error {
	if path == "" {
		return f()
	}
	return OnThread(func() error {
		if err := Enter(path); err != nil {
			return err
		}
		return f()
	})
}

// Enter moves the calling thread into the network namespace mounted at path.
func Enter(path string) error {
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("its network namespace: %w", err)
	}
	defer unix.Close(fd)
	if err := unix.Setns(fd, unix.CLONE_NEWNET); err != nil {
		return fmt.Errorf("entering its network namespace %s: %w", path, err)
	}
	return nil
}

// Exists reports whether a namespace is mounted at path. After a reboot only the empty file remains.
func Exists(path string) bool {
	var s unix.Statfs_t
	return unix.Statfs(path, &s) == nil && s.Type == unix.NSFS_MAGIC
}

// innerSettings are the sysctls of a new namespace. As in Docker, they let non-root users listen on low ports and
// ping.
var innerSettings = map[string]string{
	"net/ipv4/ip_unprivileged_port_start": "0",
	"net/ipv4/ping_group_range":           "0 2147483647",
}

// New gives the calling thread a network namespace and mounts it at path. Call it inside OnThread.
func New(path string) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_RDONLY, 0o444)
	if err != nil {
		return fmt.Errorf("file for a network namespace: %w", err)
	}
	f.Close()
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		return fmt.Errorf("new network namespace: %w", err)
	}
	for name, value := range innerSettings {
		if err := os.WriteFile("/proc/sys/"+name, []byte(value), 0); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("setting %s: %w", name, err)
		}
	}
	if err := unix.Mount(Thread, path, "", unix.MS_BIND, ""); err != nil {
		return fmt.Errorf("mounting a network namespace at %s: %w", path, err)
	}
	return nil
}

// Same reports whether two paths name one namespace.
func Same(a, b string) bool {
	first, err := os.Stat(a)
	second, other := os.Stat(b)
	return err == nil && other == nil && os.SameFile(first, second)
}

// Adopt mounts the namespace from at path too, unless path has one or from is "".
func Adopt(from, path string) error {
	if from == "" || Exists(path) {
		return nil
	}
	if err := os.WriteFile(path, nil, 0o444); err != nil {
		return fmt.Errorf("file for a network namespace: %w", err)
	}
	if err := unix.Mount(from, path, "", unix.MS_BIND, ""); err != nil {
		return fmt.Errorf("mounting the network namespace %s at %s: %w", from, path, err)
	}
	return nil
}

// Remove unmounts the namespace at path. Deleting the file also detaches copies of the mount in other
// mount namespaces.
func Remove(path string) error {
	for {
		err := unix.Unmount(path, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW)
		if errors.Is(err, unix.EINVAL) || errors.Is(err, unix.ENOENT) {
			break
		}
		if err != nil {
			return fmt.Errorf("unmounting the network namespace %s: %w", path, err)
		}
	}
	if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

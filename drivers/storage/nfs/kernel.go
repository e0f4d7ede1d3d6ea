package nfs

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// kernel abstracts the system calls for NFS mounts. Tests replace it, because few test machines have an NFS server.
type kernel interface {
	// mount, flush and unmount may block for as long as the server hangs.
	mount(options []option, attributes int) (detachedMount, error)
	flush(target string) error
	unmount(target string, flags int) error
	// mountAt returns nil if nothing is mounted at target.
	mountAt(target string) (*mountinfo.Info, error)
	// isShared reports whether the file system of m has another mount.
	isShared(m *mountinfo.Info) (bool, error)
	hasStatd() bool
}

// detachedMount is a mount that has no mount point yet. Closing it before it is attached unmounts it.
type detachedMount interface {
	attach(target string) error
	close()
}

const noNFS = "the kernel has no NFS client: install the package with its modules nfs and nfsv4, or boot a kernel that has them"

// Problem returns why this machine cannot mount NFS, or "" if it can. It loads no module.
func Problem() string {
	var name unix.Utsname
	if err := unix.Uname(&name); err != nil {
		return "the kernel's version is unknown: " + err.Error()
	}
	return problem("/", unix.ByteSliceToString(name.Release[:]))
}

func problem(root, release string) string {
	types, _ := os.ReadFile(filepath.Join(root, "proc/filesystems"))
	if slices.Contains(strings.Fields(string(types)), "nfs") {
		return ""
	}
	// NixOS keeps its kernel modules in the second directory.
	for _, dir := range []string{"lib/modules", "run/booted-system/kernel-modules/lib/modules"} {
		modules, _ := filepath.Glob(filepath.Join(root, dir, release, "kernel/fs/nfs/nfs.ko*"))
		if len(modules) > 0 {
			return ""
		}
	}
	return noNFS
}

// optionError is the kernel's refusal of one option. It leaves out the value, which may be a secret.
type optionError struct {
	name string
	err  error
}

func (e *optionError) Error() string {
	return fmt.Sprintf("the kernel refuses the mount flag %s (%v): compare it with nfs(5)", e.name, e.err)
}

type linux struct{}

func (linux) mount(options []option, attributes int) (detachedMount, error) {
	fd, err := unix.Fsopen("nfs", unix.FSOPEN_CLOEXEC)
	switch {
	case errors.Is(err, unix.ENODEV):
		return nil, errors.New(noNFS)
	case errors.Is(err, unix.EPERM):
		return nil, errors.New("the agent may not mount file systems: run it as root, outside of a container")
	case err != nil:
		return nil, fmt.Errorf("fsopen: %v", err)
	}
	defer unix.Close(fd)
	for _, o := range options {
		if o.value == "" {
			err = unix.FsconfigSetFlag(fd, o.name)
		} else {
			err = unix.FsconfigSetString(fd, o.name, o.value)
		}
		if err != nil {
			return nil, &optionError{o.name, withLog(fd, err)}
		}
	}
	if err := unix.FsconfigCreate(fd); err != nil {
		return nil, withLog(fd, err)
	}
	mount, err := unix.Fsmount(fd, unix.FSMOUNT_CLOEXEC, attributes)
	if err != nil {
		return nil, withLog(fd, err)
	}
	return mountFD(mount), nil
}

// withLog adds the first message that the kernel has left in a file system context.
func withLog(fd int, err error) error {
	buf := make([]byte, 512)
	n, _ := unix.Read(fd, buf)
	const level = len("e ")
	if n <= level {
		return err
	}
	return fmt.Errorf("%w: %s", err, strings.TrimSpace(string(buf[level:n])))
}

type mountFD int

func (fd mountFD) attach(target string) error {
	return unix.MoveMount(int(fd), "", unix.AT_FDCWD, target, unix.MOVE_MOUNT_F_EMPTY_PATH)
}

func (fd mountFD) close() { unix.Close(int(fd)) }

// flush waits until a mount's pending writes have reached the server. An unmount does not wait for them: each open file keeps
// the file system alive until its pages are written.
func (linux) flush(target string) error {
	fd, err := unix.Open(target, unix.O_RDONLY|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err == nil {
		defer unix.Close(fd)
		return unix.Syncfs(fd)
	}
	// With root_squash, the agent may be unable to open the export. A no-op reconfiguration also flushes all writes. If that
	// fails too, the export no longer exists on the server, so nothing can be flushed.
	fd, err = unix.Fspick(unix.AT_FDCWD, target, unix.FSPICK_CLOEXEC|unix.FSPICK_SYMLINK_NOFOLLOW)
	if err == nil {
		defer unix.Close(fd)
		_ = unix.FsconfigReconfigure(fd)
	}
	return nil
}

func (linux) unmount(target string, flags int) error {
	return unix.Unmount(target, flags|unix.UMOUNT_NOFOLLOW)
}

func (linux) mountAt(target string) (*mountinfo.Info, error) {
	path, err := resolveTarget(target)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	mounts, err := mountinfo.GetMounts(func(m *mountinfo.Info) (skip, stop bool) { return m.Mountpoint != path, false })
	if len(mounts) == 0 {
		return nil, err
	}
	return mounts[len(mounts)-1], nil
}

func (linux) isShared(m *mountinfo.Info) (bool, error) {
	others, err := mountinfo.GetMounts(func(o *mountinfo.Info) (skip, stop bool) {
		return o.ID == m.ID || o.Major != m.Major || o.Minor != m.Minor, false
	})
	return len(others) > 0, err
}

func (linux) hasStatd() bool {
	pid, err := os.ReadFile("/run/rpc.statd.pid")
	if err != nil {
		return false
	}
	name, _ := os.ReadFile(filepath.Join("/proc", strings.TrimSpace(string(pid)), "comm"))
	return string(name) == "rpc.statd\n"
}

package entry

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	devices "github.com/opencontainers/cgroups/devices/config"
	"github.com/opencontainers/runc/libcontainer/configs"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/internal/subpath"
)

// premount performs the mounts that need none of the container's new namespaces, below Config.Rootfs in the launcher's
// mount namespace, which the container inherits. This is an optimization: libcontainer makes a hundred system
// calls per mount, which was a quarter of the start time. Mounts that fail here are left to libcontainer, which
// reports the error.
func (s *Spec) premount() {
	if s.Config.RootPropagation != 0 {
		return // leave it to libcontainer, since this container shares mounts with the host
	}
	root, err := unix.Open(s.Config.Rootfs, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return
	}
	defer unix.Close(root)
	var left []*configs.Mount
	for _, m := range s.Config.Mounts {
		// Of two mounts that overlap, the later one must stay on top.
		covered := slices.ContainsFunc(left, func(l *configs.Mount) bool {
			return subpath.Within(m.Destination, strings.TrimSuffix(l.Destination, "/")) ||
				subpath.Within(l.Destination, strings.TrimSuffix(m.Destination, "/"))
		})
		if covered || s.mountEarly(root, m) != nil {
			left = append(left, m)
			continue
		}
		if m.Destination == "/dev" && makeDevices(root, s.Config.Devices) == nil {
			s.Config.Devices = nil
		}
	}
	s.Config.Mounts = left
}

// errLater means that a mount must wait until the container's namespaces exist.
var errLater = errors.New("to be mounted inside")

func (s *Spec) mountEarly(root int, m *configs.Mount) error {
	switch m.Device {
	case "sysfs":
		return s.mountSysfs(root, m)
	case "cgroup":
		return s.mountCgroupsV1(root, m)
	}
	return mountBelow(root, m)
}

func mountBelow(root int, m *configs.Mount) error {
	switch {
	case m.IsBind():
		return bindBelow(root, m)
	case m.Device != "tmpfs" && m.Device != "devpts", m.Flags&unix.MS_RDONLY != 0:
		return errLater
	}
	at, err := openMountPoint(root, m.Destination, true)
	if err != nil {
		return err
	}
	defer at.Close()
	return unix.Mount(m.Source, fmt.Sprintf("/proc/self/fd/%d", at.Fd()), m.Device, uintptr(m.Flags), m.Data)
}

// attributes maps mount(2) flags to mount_setattr(2) attributes.
var attributes = map[int]uint64{
	unix.MS_RDONLY: unix.MOUNT_ATTR_RDONLY, unix.MS_NOSUID: unix.MOUNT_ATTR_NOSUID,
	unix.MS_NODEV: unix.MOUNT_ATTR_NODEV, unix.MS_NOEXEC: unix.MOUNT_ATTR_NOEXEC,
}

// cloneMount returns a detached copy of the source of a bind mount, with the mount's flags.
func cloneMount(m *configs.Mount) (int, error) {
	flags := uint(unix.OPEN_TREE_CLONE | unix.OPEN_TREE_CLOEXEC)
	if m.Flags&unix.MS_REC != 0 {
		flags |= unix.AT_RECURSIVE
	}
	from, err := unix.OpenTree(unix.AT_FDCWD, m.Source, flags)
	if err != nil {
		return -1, &os.PathError{Op: "open_tree", Path: m.Source, Err: err}
	}
	var own unix.MountAttr
	for flag, attr := range attributes {
		if m.Flags&flag != 0 {
			own.Attr_set |= attr
		}
	}
	all := unix.MountAttr{Propagation: unix.MS_SLAVE}
	if len(m.PropagationFlags) > 0 {
		all.Propagation = uint64(m.PropagationFlags[0] &^ unix.MS_REC)
	}
	if m.RecAttr != nil {
		all.Attr_set, all.Attr_clr = m.RecAttr.Attr_set, m.RecAttr.Attr_clr
	}
	err = unix.MountSetattr(from, "", unix.AT_EMPTY_PATH|unix.AT_RECURSIVE, &all)
	if err == nil {
		err = unix.MountSetattr(from, "", unix.AT_EMPTY_PATH, &own)
	}
	if err != nil {
		unix.Close(from)
		return -1, os.NewSyscallError("mount_setattr", err)
	}
	return from, nil
}

func bindBelow(root int, m *configs.Mount) error {
	from, err := cloneMount(m)
	if err != nil {
		return err
	}
	defer unix.Close(from)
	var st unix.Stat_t
	if err := unix.Fstat(from, &st); err != nil {
		return err
	}
	at, err := openMountPoint(root, m.Destination, st.Mode&unix.S_IFMT == unix.S_IFDIR)
	if err != nil {
		return err
	}
	defer at.Close()
	return unix.MoveMount(from, "", int(at.Fd()), "", unix.MOVE_MOUNT_F_EMPTY_PATH|unix.MOVE_MOUNT_T_EMPTY_PATH)
}

// openMountPoint opens a mount point below root, creating it if necessary.
func openMountPoint(root int, path string, dir bool) (*os.File, error) {
	f, err := openInRoot(root, path, unix.O_PATH)
	if !errors.Is(err, fs.ErrNotExist) {
		return f, err
	}
	parent, err := openMountPoint(root, filepath.Dir(path), true)
	if err != nil {
		return nil, err
	}
	defer parent.Close()
	if dir {
		err = unix.Mkdirat(int(parent.Fd()), filepath.Base(path), 0o755)
	} else {
		err = unix.Mknodat(int(parent.Fd()), filepath.Base(path), unix.S_IFREG|0o644, 0)
	}
	if err != nil { // for example, a dangling symbolic link
		return nil, err
	}
	return openInRoot(root, path, unix.O_PATH)
}

// makeDevices fills the container's /dev.
func makeDevices(root int, list []*devices.Device) error {
	defer unix.Umask(unix.Umask(0))
	for _, d := range list {
		parent, err := openMountPoint(root, filepath.Dir(d.Path), true)
		if err != nil {
			return err
		}
		kind := uint32(unix.S_IFCHR)
		if d.Type == devices.BlockDevice {
			kind = unix.S_IFBLK
		}
		fd := int(parent.Fd())
		name := filepath.Base(d.Path)
		err = unix.Mknodat(fd, name, kind|uint32(d.FileMode.Perm()), int(unix.Mkdev(uint32(d.Major), uint32(d.Minor))))
		if err == nil {
			err = unix.Fchownat(fd, name, int(d.Uid), int(d.Gid), unix.AT_SYMLINK_NOFOLLOW)
		}
		parent.Close()
		if err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
	}
	return nil
}

package entry

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/opencontainers/runc/libcontainer/configs"
	"github.com/opencontainers/runc/libcontainer/configs/validate"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/internal/idrange"
	"github.com/steppe-project/steppe/internal/thread"
)

// stageDir is where a launcher prepares the mounts of a container in a user namespace, on a tmpfs that only it and the container
// see. libcontainer's init is no user of the machine any more, so it could not enter the allocation's directory.
const stageDir = idrange.Dir

// mountProcArg makes this program mount its own /proc at the path that follows.
const mountProcArg = "__mount-proc"

// stager makes, as the machine's root, what a container in a user namespace cannot mount itself. libcontainer then binds it.
type stager struct {
	*Spec
	users  *os.File
	warn   func(string)
	staged int
}

func (s *Spec) stage(warn func(string)) error {
	users, err := s.Users.openNamespace()
	if err != nil {
		return err
	}
	defer users.Close()
	// The root also exists below the tmpfs, because libcontainer starts the container's further commands in that directory.
	root := filepath.Join(stageDir, "root")
	err = os.MkdirAll(root, 0o755)
	if err == nil {
		err = unix.Mount("tmpfs", stageDir, "tmpfs", 0, "mode=755")
	}
	if err == nil {
		err = os.Mkdir(root, 0o755)
	}
	if err != nil {
		return fmt.Errorf("mount %s: %w", stageDir, err)
	}
	s.Config.Rootfs = root
	st := &stager{Spec: s, users: users, warn: warn}
	if err := s.Image.mountMapped(s.Users, users, filepath.Join(stageDir, "layers"), root); err != nil {
		return err
	}
	for _, m := range s.Config.Mounts {
		if m.IsBind() {
			err = st.bind(m)
		} else {
			err = st.kernel(m)
		}
		if err != nil {
			return fmt.Errorf("mount %s: %w", m.Destination, err)
		}
	}
	return st.devices()
}

func (st *stager) newPath() string {
	st.staged++
	return filepath.Join(stageDir, strconv.Itoa(st.staged))
}

func (st *stager) newDir() (string, error) {
	path := st.newPath()
	return path, os.Mkdir(path, 0o755)
}

// bind replaces the source of a bind mount with an idmapped one. Its flags are set here, where the container cannot undo them.
func (st *stager) bind(m *configs.Mount) error {
	fd, err := cloneMount(m)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	if !st.isShifted(fd) {
		err = mapMount(fd, st.users)
	}
	if err != nil && m.Flags&unix.MS_RDONLY == 0 {
		return fmt.Errorf("a container in a user namespace cannot write to it, because its file system has no idmapped mounts, as NFS has none: "+
			"mount it read-only, or use a volume on ext4, xfs or btrfs (%w)", err)
	}
	if err != nil {
		st.warn(fmt.Sprintf("the files at %s belong to nobody in the user namespace, because their file system has no idmapped mounts", m.Destination))
	}
	m.Source = st.newPath()
	return (&Source{At: m.Source}).place(fd)
}

// isShifted reports whether a mount is of one of the file systems in Users.Memory.
func (st *stager) isShifted(mount int) bool {
	var own, other unix.Stat_t
	return unix.Fstat(mount, &own) == nil && slices.ContainsFunc(st.Users.Memory, func(dir string) bool {
		return unix.Stat(dir, &other) == nil && other.Dev == own.Dev
	})
}

// kernelNamespaces are the namespaces that the kernel's file systems show.
var kernelNamespaces = map[string]configs.NamespaceType{"proc": configs.NEWPID, "sysfs": configs.NEWNET, "mqueue": configs.NEWIPC}

// kernel mounts a file system that shows a namespace which the container only joins, and so has no rights in. For a namespace
// of its own the container mounts it. The kernel allows that only beside a mount of the same kind of which nothing is covered,
// as parts of the machine's /proc are under LXC. So one is made in either case.
func (st *stager) kernel(m *configs.Mount) error {
	kind, shows := kernelNamespaces[m.Device]
	if !shows {
		return nil
	}
	at, err := st.newDir()
	if err != nil {
		return err
	}
	mount := func() error { return unix.Mount(m.Source, at, m.Device, uintptr(m.Flags), m.Data) }
	joined := st.Config.Namespaces.PathOf(kind)
	if joined == "" {
		return mount()
	}
	if kind == configs.NEWPID { // only the children of a thread enter a PID namespace
		mount = exec.Command("/proc/self/exe", mountProcArg, at).Run
	}
	if err := inNamespace(joined, mount); err != nil {
		return err
	}
	*m = configs.Mount{Device: "bind", Source: at, Destination: m.Destination, Flags: m.Flags | unix.MS_BIND}
	return nil
}

func mountProc(at string) error {
	return unix.Mount("proc", at, "proc", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, "")
}

func inNamespace(path string, f func() error) error {
	ns, err := os.Open(path)
	if err != nil {
		return err
	}
	defer ns.Close()
	return thread.Disposable(func() error {
		if err := unix.Setns(int(ns.Fd()), 0); err != nil {
			return os.NewSyscallError("setns", err)
		}
		return f()
	})
}

// devices makes the container's devices. libcontainer would bind the machine's, whose owners do not exist in the container.
func (st *stager) devices() error {
	dir, err := st.newDir()
	if err != nil {
		return err
	}
	root, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	for _, d := range st.Config.Devices {
		d.Uid = uint32(st.Users.shift(int(d.Uid)))
		d.Gid = uint32(st.Users.shift(int(d.Gid)))
		bind := &configs.Mount{Device: "bind", Source: filepath.Join(dir, d.Path), Destination: d.Path, Flags: unix.MS_BIND}
		st.Config.Mounts = append(st.Config.Mounts, bind)
	}
	err = makeDevices(int(root.Fd()), st.Config.Devices)
	st.Config.Devices = nil
	return err
}

// outerSysctls are the beginnings of the sysctls that belong to a namespace.
var outerSysctls = map[string]configs.NamespaceType{
	"net/": configs.NEWNET, "kernel/shm": configs.NEWIPC, "kernel/msg": configs.NEWIPC, "kernel/sem": configs.NEWIPC, "fs/mqueue/": configs.NEWIPC,
}

// setOuterSysctls sets the sysctls of the namespaces that the container only joins.
func (s *Spec) setOuterSysctls() error {
	if err := validate.Validate(s.Config); err != nil { // it refuses the sysctls of the whole machine
		return err
	}
	for name, value := range s.Config.Sysctl {
		path := strings.ReplaceAll(name, ".", "/")
		for prefix, kind := range outerSysctls {
			joined := s.Config.Namespaces.PathOf(kind)
			if joined == "" || !strings.HasPrefix(path, prefix) {
				continue
			}
			if err := inNamespace(joined, func() error { return os.WriteFile("/proc/sys/"+path, []byte(value), 0) }); err != nil {
				return fmt.Errorf("sysctl %s: %w", name, err)
			}
			delete(s.Config.Sysctl, name)
		}
	}
	return nil
}

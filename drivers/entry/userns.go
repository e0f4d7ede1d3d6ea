package entry

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"syscall"

	"github.com/opencontainers/runc/libcontainer/configs"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/shim"
	"github.com/steppe-project/steppe/internal/idrange"
)

// Users puts a container into a user namespace. It sees its image and its volumes through idmapped mounts, so files on disk
// have the owners that they would have without one.
type Users struct {
	// Root is the machine's ID for root in the container. The other users and groups follow it, idrange.Size in all.
	Root int
	// Memory lists the allocation's file systems in memory. Their files are given to the machine's IDs instead, because
	// tmpfs has no idmapped mounts before Linux 6.3.
	Memory []string `json:",omitempty"`
}

// PauseArg makes this program wait for a signal. See shim_main.c.
const PauseArg = "__pause"

// openNamespace makes a user namespace for idmapped mounts. That takes a process, which ends at once.
func (u *Users) openNamespace() (*os.File, error) {
	ids := []syscall.SysProcIDMap{{HostID: u.Root, Size: idrange.Size}}
	p, err := os.StartProcess("/proc/self/exe", []string{"steppe", PauseArg}, &os.ProcAttr{
		Env: []string{},
		Sys: &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWUSER, UidMappings: ids, GidMappings: ids, Pdeathsig: unix.SIGKILL},
	})
	if err != nil {
		return nil, fmt.Errorf("no user namespace can be made; the sysctl user.max_user_namespaces must be above 0: %w", err)
	}
	defer p.Wait()
	defer p.Kill()
	return os.Open(fmt.Sprintf("/proc/%d/ns/user", p.Pid))
}

// mapMount makes a detached mount show its files with the IDs of a user namespace.
func mapMount(mount int, users *os.File) error {
	attr := &unix.MountAttr{Attr_set: unix.MOUNT_ATTR_IDMAP, Userns_fd: uint64(users.Fd())}
	return os.NewSyscallError("mount_setattr", unix.MountSetattr(mount, "", unix.AT_EMPTY_PATH|unix.AT_RECURSIVE, attr))
}

// mountMapped mounts the image at root as the container's users see it. The idmapped mounts that the overlay is made of are
// below scratch.
func (i *Image) mountMapped(u *Users, users *os.File, scratch, root string) error {
	if err := os.MkdirAll(i.changesDir(), 0o755); err != nil {
		return err
	}
	var dirs []string
	for n, dir := range append([]string{i.changesDir()}, i.Layers...) {
		s := Source{Path: dir, At: filepath.Join(scratch, strconv.Itoa(n))}
		fd, err := unix.OpenTree(unix.AT_FDCWD, dir, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
		if err == nil {
			if err = mapMount(fd, users); err == nil {
				err = s.place(fd)
			}
			err = cmp.Or(err, unix.Close(fd))
		}
		if err != nil {
			return fmt.Errorf("the file system of %s has no idmapped mounts; ext4, xfs and btrfs have: %w", dir, err)
		}
		dirs = append(dirs, s.At)
	}
	mapped := &Image{Dir: dirs[0], Layers: dirs[1:], Kept: i.Kept, Resumed: i.Resumed}
	if err := u.asRoot(func() error { return mapped.Mount(root) }); err != nil {
		return fmt.Errorf("the image cannot be mounted for a user namespace, which needs Linux 5.19 or later: %w", err)
	}
	return nil
}

// keepCapabilities is SECBIT_NO_SETUID_FIXUP.
const keepCapabilities = 1 << 2

// asRoot calls f with all capabilities, but so that new files belong to the container's root. The machine's root cannot
// create files in an idmapped mount, and an overlay keeps acting as whoever mounted it.
func (u *Users) asRoot(f func() error) error {
	// This thread may have its own mount namespace, so the change is undone instead of being left to a disposable one.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	bits, err := unix.PrctlRetInt(unix.PR_GET_SECUREBITS, 0, 0, 0, 0)
	if err != nil {
		return os.NewSyscallError("prctl", err)
	}
	become := func(id, bits int) error {
		if err := unix.Prctl(unix.PR_SET_SECUREBITS, uintptr(bits), 0, 0, 0); err != nil {
			return err
		}
		if err := unix.Setfsuid(id); err != nil {
			return err
		}
		return unix.Setfsgid(id)
	}
	if err = become(u.Root, bits|keepCapabilities); err == nil {
		err = f()
	}
	return errors.Join(err, become(0, bits))
}

// TryUsers is like Try, for a container in a user namespace. use acts as the container's root.
func (i *Image) TryUsers(use func(root string) error) error {
	u := &Users{Root: idrange.First}
	users, err := u.openNamespace()
	if err != nil {
		return err
	}
	defer users.Close()
	return inOwnMounts(func() error {
		root := filepath.Join(i.Dir, "root")
		if err := os.MkdirAll(root, 0o755); err != nil {
			return err
		}
		if err := i.mountMapped(u, users, filepath.Join(i.Dir, "mapped"), root); err != nil {
			return err
		}
		defer unix.Unmount(root, unix.MNT_DETACH)
		return u.asRoot(func() error { return use(root) })
	})
}

// enterUsers prepares the container's user namespace. The launcher has resolved the task's user and filled its volumes.
func (s *Spec) enterUsers(warn func(string)) error {
	u := s.Users
	for _, id := range append(s.allGroups(), s.UID) {
		if id >= idrange.Size {
			return fmt.Errorf("the task has the user or group %d, and its user namespace has only the IDs up to %d: choose a lower one", id, idrange.Size-1)
		}
	}
	ids := []configs.IDMap{{HostID: int64(u.Root), Size: idrange.Size}}
	s.Config.UIDMappings = ids
	s.Config.GIDMappings = ids
	s.Config.Namespaces.Add(configs.NEWUSER, "")
	if err := s.joinUsers(); err != nil {
		return err
	}
	for _, dir := range u.Memory {
		if err := u.shiftTree(dir); err != nil {
			return fmt.Errorf("give %s to the container's users: %w", dir, err)
		}
	}
	if err := s.stage(warn); err != nil {
		return err
	}
	if err := s.setOuterSysctls(); err != nil {
		return err
	}
	// The keyring that libcontainer makes would count against the 200 keys that the kernel allows all containers of a range
	// together. So the container inherits a new one from this thread.
	s.Config.NoNewKeyring = true
	runtime.LockOSThread()
	return NewKeyring()
}

// NewKeyring gives the calling thread an empty session keyring.
func NewKeyring() error {
	if _, err := unix.KeyctlInt(unix.KEYCTL_JOIN_SESSION_KEYRING, 0, 0, 0, 0); err != nil && err != unix.ENOSYS {
		return os.NewSyscallError("keyctl", err)
	}
	return nil
}

// joinUsers has a container that shares the processes of another share its user namespace too, so that it can look into them.
func (s *Spec) joinUsers() error {
	if s.JoinPID == "" {
		return nil
	}
	theirs, err := shim.OpenProc(s.JoinPID, "uid_map")
	if err != nil {
		return fmt.Errorf("pid_mode: %w", err)
	}
	defer theirs.Close()
	var inner, root int
	if _, err := fmt.Fscan(theirs, &inner, &root); err != nil || root != s.Users.Root {
		return errors.New("pid_mode: the other task is not in a user namespace: set userns = true for both")
	}
	if s.joinedUsers, err = shim.OpenProc(s.JoinPID, "ns/user"); err != nil {
		return fmt.Errorf("pid_mode: %w", err)
	}
	s.Config.Namespaces.Add(configs.NEWUSER, fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), s.joinedUsers.Fd()))
	return nil
}

// shiftTree gives the files in dir to the machine's IDs for their owners. It leaves those alone that have such IDs.
func (u *Users) shiftTree(dir string) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	return fs.WalkDir(root.FS(), ".", func(name string, _ fs.DirEntry, err error) error {
		info, gone := root.Lstat(name)
		if gone != nil {
			return nil // another task of the group has removed it
		}
		if st := info.Sys().(*syscall.Stat_t); st.Uid < idrange.Size || st.Gid < idrange.Size {
			return root.Lchown(name, u.shift(int(st.Uid)), u.shift(int(st.Gid)))
		}
		return err
	})
}

func (u *Users) shift(id int) int {
	if id < idrange.Size {
		return u.Root + id
	}
	return id
}

// idIn returns the ID that files in dir have on the machine for one of the container. u may be nil.
func (u *Users) idIn(dir string, id int) int {
	if u != nil && slices.Contains(u.Memory, dir) {
		return u.shift(id)
	}
	return id
}

// GivePipes lets a process in a user namespace open its standard streams again, as /dev/stdout for example. uid is its ID in the
// container. libcontainer tries the same from the inside, which the kernel refuses.
func GivePipes(config *configs.Config, uid int, streams ...*os.File) error {
	if !config.Namespaces.Contains(configs.NEWUSER) {
		return nil
	}
	owner, err := config.HostUID(uid)
	for _, f := range streams {
		if info, unknown := f.Stat(); err == nil && unknown == nil && info.Mode().Type() == fs.ModeNamedPipe {
			err = f.Chown(owner, -1)
		}
	}
	return err
}

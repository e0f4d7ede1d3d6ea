package container

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"sync"

	"github.com/opencontainers/runc/libcontainer/configs"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/entry"
	"github.com/steppe-project/steppe/drivers/oci"
	"github.com/steppe-project/steppe/drivers/shim"
	"github.com/steppe-project/steppe/drivers/shim/tasks"
	"github.com/steppe-project/steppe/plugins"
)

// makingIPC serializes the setup of shared IPC among tasks that start at the same time.
var makingIPC sync.Mutex

// joinGroupIPC gives the task the IPC namespace and /dev/shm of its allocation. The first
// task that asks mounts both in the allocation's directory, where they outlive restarts of
// tasks and of the driver. The agent unmounts them at the allocation's end.
func (p *planner) joinGroupIPC() error {
	if p.t.ipcMode != modeGroup {
		return nil
	}
	makingIPC.Lock()
	defer makingIPC.Unlock()
	dir := filepath.Join(p.c.AllocDir, tasks.GroupIPC)
	namespace, shm := filepath.Join(dir, tasks.GroupIPCNamespace), filepath.Join(dir, tasks.GroupShm)
	err := os.MkdirAll(shm, 0o700)
	if err == nil {
		err = entry.PinIPCNamespace(namespace)
		if err == nil {
			err = mountMemory(shm, cmp.Or(p.t.shmBytes, oci.DefaultShmBytes), tmpfsFlags, "1777")
		}
	}
	if err != nil {
		return fmt.Errorf("ipc_mode = %q: %w", modeGroup, err)
	}
	p.spec.Config.Namespaces.Add(configs.NEWIPC, namespace)
	p.groupShm = shm
	return nil
}

// mountMemory ensures that a tmpfs of at least the given size is mounted at dir.
func mountMemory(dir string, size int64, flags uintptr, mode string) error {
	var inner, outer unix.Stat_t
	var fs unix.Statfs_t
	err := unix.Stat(dir, &inner)
	if err == nil {
		err = unix.Stat(filepath.Dir(dir), &outer)
	}
	if err == nil {
		err = unix.Statfs(dir, &fs)
	}
	if err != nil {
		return &os.PathError{Op: "stat", Path: dir, Err: err}
	}
	if inner.Dev != outer.Dev {
		if int64(fs.Blocks)*int64(fs.Bsize) >= size {
			return nil
		}
		flags |= unix.MS_REMOUNT
	}
	return os.NewSyscallError("mount", unix.Mount("shm", dir, "tmpfs", flags, fmt.Sprint("mode=", mode, ",size=", size)))
}

// joinProcesses puts the task in the process namespace of the task that its pid_mode names.
func (p *planner) joinProcesses() error {
	if p.t.pidTask == "" {
		return nil
	}
	p.spec.JoinPID = tasks.LatestControlDir(p.c, p.t.pidTask)
	namespace, err := shim.OpenProc(p.spec.JoinPID, "ns/pid")
	if err != nil {
		return plugins.Recoverable(fmt.Errorf("pid_mode: the task %q does not run", p.t.pidTask))
	}
	defer namespace.Close()
	theirs, err := namespace.Stat()
	ours, unknown := os.Stat("/proc/self/ns/pid")
	if err == nil && unknown == nil && os.SameFile(theirs, ours) {
		return fmt.Errorf(`pid_mode: the task %q has no process namespace of its own: write pid_mode = "host"`, p.t.pidTask)
	}
	return cmp.Or(err, unknown)
}

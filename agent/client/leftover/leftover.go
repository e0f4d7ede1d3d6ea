// Package leftover removes a client agent's tasks, plugins, control groups, networks and mounts from its machine. It finds them
// through the kernel, so it works even if the agent's state is lost.
//
// Invariants:
//
//   - What belongs to another agent of the machine stays: ownership is told by the directories.
//   - No volume is touched, and nothing is deleted through a mount.
//
// Example:
//
//	err := leftover.Remove(ctx, leftover.Client{StateDir: state, AllocDir: allocs})
package leftover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/google/uuid"
	"github.com/moby/sys/mountinfo"

	"github.com/steppe-project/steppe/agent/client/allocdir"
	"github.com/steppe-project/steppe/agent/client/csi"
	"github.com/steppe-project/steppe/agent/client/driverset"
	"github.com/steppe-project/steppe/agent/client/network"
	"github.com/steppe-project/steppe/drivers/cri"
	"github.com/steppe-project/steppe/drivers/network/bridge"
	"github.com/steppe-project/steppe/drivers/shim"
	"github.com/steppe-project/steppe/internal/subpath"
)

// stopTime is how long a task may take to end after SIGTERM.
const stopTime = 10 * time.Second

// Client identifies a stopped client agent by its directories.
type Client struct {
	StateDir, AllocDir string
	// CSIDir is where CSI volumes are mounted; "" if nowhere.
	CSIDir string
	// Bridge and Subnet are the values from its configuration, if any.
	Bridge, Subnet string
	// CNIPath lists the directories of the CNI programs.
	CNIPath []string
}

// End sends the processes the signal given as first, and kills those that have not exited after the timeout patience.
func End(ctx context.Context, list []Process, first syscall.Signal, patience time.Duration) error {
	for _, p := range list {
		_ = p.Signal(first) // ignore the error: the process may already have exited
	}
	list = Await(ctx, list, patience)
	if err := ctx.Err(); err != nil {
		return err
	}
	for _, p := range list {
		_ = p.Kill()
	}
	if list = Await(ctx, list, killTime); len(list) > 0 {
		return fmt.Errorf("process %d does not end", list[0].Pid)
	}
	return nil
}

// Remove stops the client's tasks and plugins, and removes their cgroups, networks, mounts and directories.
func Remove(ctx context.Context, c Client) error {
	place, err := network.FindPlace(c.StateDir)
	if err != nil {
		return err
	}
	defer place.Close()
	if err := cri.Leave(ctx, c.StateDir); err != nil {
		return err
	}
	if err := c.stopTasks(ctx); err != nil {
		return err
	}
	plugins := Processes(func(p Process) bool {
		return c.owns(p) || p.Is("__network") && slices.Contains(p.Args, place.Dir)
	})
	if err := End(ctx, plugins, syscall.SIGKILL, killTime); err != nil {
		return err
	}
	if err := network.NewCNI(c.StateDir, place, "", c.CNIPath, nil).DetachAll(ctx); err != nil {
		return err
	}
	if err := bridge.Remove(ctx, place.Dir, cmp.Or(c.Bridge, place.Bridge), cmp.Or(c.Subnet, place.Subnet)); err != nil {
		return fmt.Errorf("remove the network: %w", err)
	}
	if c.CSIDir != "" {
		err = csi.Remove(c.CSIDir)
	}
	return errors.Join(err, place.Leave(), c.removeDirs(), driverset.RemoveGroups())
}

// owns reports whether a process is a plugin or the ingress proxy of the client, or reads a task's output for it.
func (c Client) owns(p Process) bool {
	if p.Is("__ingress") {
		return len(p.Args) > 2 && subpath.Within(p.Args[2], c.StateDir)
	}
	if p.Is("__logs") {
		return len(p.Args) > 2 && subpath.Within(p.Args[2], c.AllocDir)
	}
	return slices.ContainsFunc(p.list("environ"), func(entry string) bool {
		dir, ok := strings.CutPrefix(entry, "PLUGIN_UNIX_SOCKET_DIR=")
		return ok && subpath.Within(dir, c.StateDir)
	}) || driverset.Recorded(c.StateDir, p.Pid)
}

func (c Client) stopTasks(ctx context.Context) error {
	ids, err := allocdir.List(c.AllocDir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	shims := Processes(func(p Process) bool {
		id, _ := taskOf(p)
		return p.Is("__shim") && (slices.Contains(ids, id) || p.Holds(c.AllocDir))
	})
	for _, shim := range shims {
		signalChildren(shim)
	}
	Await(ctx, shims, stopTime)
	if err := ctx.Err(); err != nil {
		return err
	}
	var errs []error
	for _, shim := range shims {
		if id, task := taskOf(shim); id != "" {
			errs = append(errs, driverset.Sweep(id, task))
		}
	}
	for _, id := range ids {
		errs = append(errs, driverset.Sweep(id, ""))
		tasks, _ := os.ReadDir(filepath.Join(c.AllocDir, id))
		for _, task := range tasks { // a task's cgroup may remain after its parent process (the shim) is gone
			errs = append(errs, driverset.Sweep(id, task.Name()))
		}
	}
	return errors.Join(append(errs, End(ctx, shims, syscall.SIGKILL, killTime))...)
}

// taskOf parses the allocation id and task name from the process title of a shim, the parent process of a task.
func taskOf(shim Process) (allocID, task string) {
	if len(shim.Args) == 0 {
		return "", ""
	}
	allocID, task, _ = strings.Cut(strings.TrimPrefix(shim.Args[0], "steppe-shim "), "/")
	if uuid.Validate(allocID) != nil {
		return "", ""
	}
	return allocID, task
}

// signalChildren sends SIGTERM to a shim's task. Processes does not list a container's processes, because they are in another PID namespace.
func signalChildren(parent Process) {
	for _, p := range shim.AllProcesses() {
		if p.PPID != parent.Pid {
			continue
		}
		handle, err := os.FindProcess(p.PID)
		if err != nil {
			continue
		}
		if now, _ := shim.ReadProcess(p.PID); now.Start == p.Start { // its id has not been reused
			_ = handle.Signal(syscall.SIGTERM) // ignore the error: the process may already have exited
		}
		_ = handle.Release()
	}
}

// removeDirs removes the directories of allocations, and any mounts that have outlived their directory.
func (c Client) removeDirs() error {
	mounts, err := mountinfo.GetMounts(mountinfo.PrefixFilter(c.AllocDir))
	if err != nil {
		return err
	}
	for _, m := range slices.Backward(mounts) {
		id, _, _ := strings.Cut(strings.TrimPrefix(m.Mountpoint, c.AllocDir+"/"), "/")
		if uuid.Validate(id) != nil {
			continue // mounted by the operator, not by the agent
		}
		if err := syscall.Unmount(m.Mountpoint, syscall.MNT_DETACH); err != nil && !errors.Is(err, syscall.ENOENT) {
			return fmt.Errorf("unmount %s: %w", m.Mountpoint, err)
		}
	}
	ids, err := allocdir.List(c.AllocDir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, id := range ids {
		dir, err := allocdir.New(c.AllocDir, id)
		if err != nil {
			return err
		}
		if err := dir.Remove(); err != nil {
			return err
		}
	}
	return nil
}

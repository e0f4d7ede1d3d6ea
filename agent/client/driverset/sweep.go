package driverset

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"github.com/steppe-project/steppe/drivers/shim"
	"github.com/steppe-project/steppe/drivers/shim/cgroup"
	"github.com/steppe-project/steppe/drivers/shim/tasks"
	"github.com/steppe-project/steppe/plugins"
)

// Sweep kills all processes in a task's cgroup and removes the cgroup. If task is "", it does so for every task of
// the allocation. It is for tasks that no driver knows any more, which can be found only by their cgroup's name.
func Sweep(allocID, task string) error {
	tree := cgroup.Detect()
	if tree.Version() == cgroup.None {
		return nil
	}
	tasks := []string{task}
	if task == "" {
		labels, err := tree.List()
		if err != nil {
			return err
		}
		tasks = nil
		for _, l := range labels {
			if l.AllocID == allocID {
				tasks = append(tasks, l.Task)
			}
		}
	}
	var errs []error
	for _, name := range tasks {
		for _, reserved := range []bool{false, true} {
			scope := tree.Scope(allocID, name, reserved)
			if !cgroup.Kill(scope.KillDir()) {
				return fmt.Errorf("processes of task %s of allocation %s do not end", name, allocID)
			}
			errs = append(errs, scope.Remove())
		}
	}
	return errors.Join(errs...)
}

// End kills a task without its driver. It returns false if the task may be out of reach, as the container of another daemon is.
func End(ctx context.Context, c *plugins.TaskConfig) bool {
	if held, err := shim.Load(tasks.ControlDir(c)); err == nil {
		defer held.Release()
		return held.Kill(ctx) == nil
	}
	return len(Processes(c.AllocID, c.Name)) > 0 && Sweep(c.AllocID, c.Name) == nil
}

// RemoveGroups removes the parent cgroups of tasks if they are empty. It skips those that it has no permission to
// remove.
func RemoveGroups() error {
	var errs []error
	for _, pattern := range []string{
		"/sys/fs/cgroup/*/nomad/steppe-plugins", "/sys/fs/cgroup/nomad.slice/steppe-plugins.scope",
		"/sys/fs/cgroup/*/nomad/share", "/sys/fs/cgroup/*/nomad/reserve", "/sys/fs/cgroup/*/nomad",
		"/sys/fs/cgroup/nomad.slice/share.slice", "/sys/fs/cgroup/nomad.slice/reserve.slice", "/sys/fs/cgroup/nomad.slice",
	} {
		dirs, err := filepath.Glob(pattern)
		errs = append(errs, err)
		for _, dir := range dirs {
			err := syscall.Rmdir(dir)
			if err != nil && !errors.Is(err, syscall.EBUSY) && !errors.Is(err, syscall.ENOTEMPTY) &&
				!errors.Is(err, syscall.ENOENT) && !errors.Is(err, os.ErrPermission) {
				errs = append(errs, fmt.Errorf("remove control group %s: %w", dir, err))
			}
		}
	}
	return errors.Join(errs...)
}

// Processes lists the processes in the control group of a task.
func Processes(allocID, task string) []int {
	tree := cgroup.Detect()
	if tree.Version() == cgroup.None {
		return nil
	}
	return append(tree.Scope(allocID, task, false).PIDs(), tree.Scope(allocID, task, true).PIDs()...)
}

package driverset

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/steppe-project/steppe/drivers/shim/cgroup"
)

// cpusetV1 is the cgroup v1 directory in which third-party drivers expect the cpusets of tasks.
const cpusetV1 = "/sys/fs/cgroup/cpuset/nomad"

// Place creates a task's cgroups, for drivers that expect the agent to have done so. It does nothing on a machine
// without cgroups.
func Place(allocID, task string, reserved bool) error {
	tree := cgroup.Detect()
	if tree.Version() == cgroup.None {
		return nil
	}
	if err := tree.Scope(allocID, task, reserved).Create(); err != nil {
		return err
	}
	if _, err := os.Stat(filepath.Join(cpusetV1, "..", "cpuset.cpus")); tree.Version() != cgroup.V1 || err != nil {
		return nil // cgroup v2, or a machine without the cpuset controller
	}
	dir := filepath.Join(cpusetV1, "share")
	if reserved {
		dir = filepath.Join(cpusetV1, "reserve", allocID+"."+task)
	}
	return fillCpuset(dir)
}

// fillCpuset assigns cores and memory nodes to a cpuset cgroup. A new one has neither, so nothing could run in it.
func fillCpuset(dir string) error {
	parent := filepath.Dir(dir)
	if _, err := os.Stat(filepath.Join(parent, "cpuset.cpus")); errors.Is(err, fs.ErrNotExist) {
		if err := fillCpuset(parent); err != nil {
			return err
		}
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	for _, name := range []string{"cpuset.cpus", "cpuset.mems"} {
		has, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil || strings.TrimSpace(string(has)) != "" {
			continue // set already, or not a cpuset after all
		}
		value, err := os.ReadFile(filepath.Join(parent, name))
		if err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(dir, name), value, 0o644); err != nil {
			return err
		}
	}
	return nil
}

// Package memlimit finds out how much memory this process can have.
package memlimit

import (
	"os"
	"path"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

const (
	mountPoint = "/sys/fs/cgroup"
	// topGroups names the topmost control groups that this process sees, in the form of /proc/self/cgroup.
	topGroups = "0::/\n1:memory:/\n"
)

// Machine returns the machine's memory. If the machine is itself a container, such as one of LXC, that is the container's limit.
func Machine() uint64 {
	var system unix.Sysinfo_t
	_ = unix.Sysinfo(&system) // it fails only for a bad pointer
	return lowestLimit(mountPoint, topGroups, uint64(system.Totalram)*uint64(system.Unit))
}

// Bytes returns the machine's memory, or the limit of the process' control groups if that is lower.
func Bytes() uint64 {
	groups, _ := os.ReadFile("/proc/self/cgroup") // without control groups, there is no lower limit
	return lowestLimit(mountPoint, string(groups), Machine())
}

// lowestLimit lowers memory to the limits of the listed control groups and their parents.
func lowestLimit(mount, groups string, memory uint64) uint64 {
	for line := range strings.Lines(groups) {
		_, rest, _ := strings.Cut(strings.TrimSpace(line), ":")
		controller, group, _ := strings.Cut(rest, ":")
		file := map[string]string{"": "memory.max", "memory": "memory.limit_in_bytes"}[controller]
		if file == "" {
			continue
		}
		dir := path.Join(mount, controller)
		for name := range strings.SplitSeq(group, "/") {
			dir = path.Join(dir, name)
			text, _ := os.ReadFile(path.Join(dir, file))
			if limit, err := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64); err == nil {
				memory = min(memory, limit)
			}
		}
	}
	return memory
}

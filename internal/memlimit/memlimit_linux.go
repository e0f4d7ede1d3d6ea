// Package memlimit finds out how much memory this process can have.
package memlimit

import (
	"os"
	"path"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// Bytes returns the machine's memory, or the limit of the process' control groups if that is lower.
func Bytes() uint64 {
	var system unix.Sysinfo_t
	_ = unix.Sysinfo(&system)                     // it fails only for a bad pointer
	groups, _ := os.ReadFile("/proc/self/cgroup") // without control groups, there is no lower limit
	return lowestLimit("/sys/fs/cgroup", string(groups), uint64(system.Totalram)*uint64(system.Unit))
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

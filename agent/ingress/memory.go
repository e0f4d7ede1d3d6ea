package ingress

import (
	"os"
	"path"
	"runtime/debug"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/agent/ingress/proxy"
)

// fitMachine bounds the proxy by the memory and the open files that this process can have.
func fitMachine(p *proxy.Proxy) {
	var system unix.Sysinfo_t
	var files unix.Rlimit
	if unix.Sysinfo(&system) != nil || unix.Getrlimit(unix.RLIMIT_NOFILE, &files) != nil {
		return // it keeps the bounds of a small machine
	}
	groups, _ := os.ReadFile("/proc/self/cgroup") // without control groups, there is no lower limit
	memory := lowestLimit("/sys/fs/cgroup", string(groups), uint64(system.Totalram)*uint64(system.Unit))
	p.Fit(memory, files.Cur)
	debug.SetMemoryLimit(int64(memory / 5 * 2)) // or garbage would triple what the bounds allow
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

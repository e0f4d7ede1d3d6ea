package ingress

import (
	"os"
	"path"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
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
	limitGarbage(memory/6, 0)
}

// limitGarbage keeps garbage from tripling what the bounds allow. A fixed soft limit would make the collector spin once
// the requests need as much, so it follows their memory, and is set again after each collection.
func limitGarbage(least, current uint64) {
	used := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/heap/stacks:bytes"}}
	metrics.Read(used)
	limit := max(least, (used[0].Value.Uint64()+used[1].Value.Uint64())*3/2)
	if limit != current {
		debug.SetMemoryLimit(int64(limit))
	}
	runtime.AddCleanup(&used[0], func(current uint64) { limitGarbage(least, current) }, limit)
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

package ingress

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/agent/ingress/proxy"
	"github.com/steppe-project/steppe/internal/memlimit"
)

// fitMachine sets the proxy's limits from the memory and open files that are available to this process.
func fitMachine(p *proxy.Proxy) {
	var files unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_NOFILE, &files) != nil {
		return // the proxy keeps its default limits, which suit a small machine
	}
	memory := memlimit.Bytes()
	p.Fit(memory, files.Cur)
	limitGarbage(memory/6, 0)
}

// limitGarbage sets Go's soft memory limit, so that garbage cannot multiply the proxy's memory use. A fixed limit would make
// the garbage collector run constantly once live data reached it. So after each collection the limit is set to 1.5 times the
// live memory, and no lower than least.
func limitGarbage(least, current uint64) {
	used := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/heap/stacks:bytes"}}
	metrics.Read(used)
	limit := max(least, (used[0].Value.Uint64()+used[1].Value.Uint64())*3/2)
	if limit != current {
		debug.SetMemoryLimit(int64(limit))
	}
	runtime.AddCleanup(&used[0], func(current uint64) { limitGarbage(least, current) }, limit)
}

package ingress

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/agent/ingress/proxy"
	"github.com/steppe-project/steppe/internal/memlimit"
)

// fitMachine bounds the proxy by the memory and the open files that this process can have.
func fitMachine(p *proxy.Proxy) {
	var files unix.Rlimit
	if unix.Getrlimit(unix.RLIMIT_NOFILE, &files) != nil {
		return // it keeps the bounds of a small machine
	}
	memory := memlimit.Bytes()
	p.Fit(memory, files.Cur)
	limitGarbage(memory/6, 0)
}

// limitGarbage keeps garbage from multiplying what the bounds allow. A fixed soft limit would make the collector spin once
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

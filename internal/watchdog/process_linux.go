package watchdog

import (
	"os"
	"syscall"
	"time"
)

// maxAddressSpace makes a single huge allocation fail, which Run would notice too late.
const maxAddressSpace = 2 * MaxMemory

// LimitProcess has the kernel limit the memory and the processor time of a process that an agent has started for one input.
// The calls may fail in a container, and then only Run sets limits.
func LimitProcess(cpu time.Duration) {
	_ = os.WriteFile("/proc/self/oom_score_adj", []byte("1000"), 0) // undoes the agent's protection from the OOM killer
	_ = syscall.Setrlimit(syscall.RLIMIT_DATA, &syscall.Rlimit{Cur: maxAddressSpace, Max: maxAddressSpace})
	seconds := uint64(cpu / time.Second)
	_ = syscall.Setrlimit(syscall.RLIMIT_CPU, &syscall.Rlimit{Cur: seconds, Max: seconds})
}

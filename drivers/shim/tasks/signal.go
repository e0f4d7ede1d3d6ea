package tasks

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// The real-time signals as glibc and Docker number them.
const (
	minRealTime = 34
	maxSignal   = 64
)

// ParseSignal reads "SIGTERM", "TERM", "sigterm", "15" or "SIGRTMIN+3".
func ParseSignal(name string) (syscall.Signal, error) {
	if n, err := strconv.Atoi(name); err == nil && n > 0 && n <= maxSignal {
		return syscall.Signal(n), nil
	}
	upper := strings.ToUpper(strings.TrimSpace(name))
	if !strings.HasPrefix(upper, "SIG") {
		upper = "SIG" + upper
	}
	if sig := unix.SignalNum(upper); sig != 0 {
		return sig, nil
	}
	for base, number := range map[string]int{"SIGRTMIN": minRealTime, "SIGRTMAX": maxSignal} {
		offset, named := strings.CutPrefix(upper, base)
		n, err := strconv.Atoi(cmp.Or(offset, "+0"))
		if named && err == nil && number+n >= minRealTime && number+n <= maxSignal {
			return syscall.Signal(number + n), nil
		}
	}
	return 0, fmt.Errorf("unknown signal %q", name)
}

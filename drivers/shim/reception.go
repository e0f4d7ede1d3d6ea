package shim

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// Reception describes what would happen to a signal sent to the task's main process right now. The kernel drops a
// signal to process 1 of a PID namespace unless that process handles or blocks it.
type Reception int

// The values of Reception, from certain delivery to none.
const (
	// Received: the process is not process 1, or it handles, awaits or explicitly ignores the signal. This is also
	// the result when in doubt.
	Received Reception = iota
	// Blocked: a thread blocks the signal, either for signalfd or briefly, as shells do around fork.
	Blocked
	// DroppedBusy: the signal would be dropped, but a thread is running. It may be about to install a handler or
	// to return from sigtimedwait.
	DroppedBusy
	// Dropped: the signal would be dropped, and all threads are asleep.
	Dropped
)

// signalWaits are the numbers of rt_sigtimedwait, also those of 32-bit programs on x86 and ARM.
var signalWaits = []string{strconv.Itoa(unix.SYS_RT_SIGTIMEDWAIT), "177", "421"}

// Reception determines how the task's main process would receive sig, by inspecting all of its threads.
func (t *Task) Reception(sig syscall.Signal) Reception {
	dir := fmt.Sprint("/proc/", t.pid)
	status := readStatus(dir)
	ids := strings.Fields(status["NSpid"])
	first := len(ids) > 1 && ids[len(ids)-1] == "1"
	if !first || sig == unix.SIGKILL || status["TracerPid"] != "0" || hasSignal(status["SigCgt"], sig) || hasSignal(status["SigIgn"], sig) {
		return Received
	}
	threads, err := os.ReadDir(dir + "/task")
	if err != nil {
		return Received
	}
	all := Dropped
	for _, thread := range threads {
		all = min(all, threadReception(filepath.Join(dir, "task", thread.Name()), sig))
	}
	return all
}

// threadReception is Reception for one thread. The signal mask alone is not enough, because sigwait and
// sigtimedwait unblock the signals that they wait for.
func threadReception(dir string, sig syscall.Signal) Reception {
	status := readStatus(dir)
	if status == nil {
		return DroppedBusy // the thread has just exited
	}
	if hasSignal(status["SigBlk"], sig) {
		return Blocked
	}
	if !strings.HasPrefix(status["State"], "S") && !strings.HasPrefix(status["State"], "Z") {
		return DroppedBusy
	}
	call, err := os.ReadFile(dir + "/syscall")
	number, _, _ := strings.Cut(strings.TrimSpace(string(call)), " ")
	switch {
	case err != nil, slices.Contains(signalWaits, number): // assume so on an error: the file needs ptrace permission, and may not exist
		return Received
	case number == "running":
		return DroppedBusy
	}
	return Dropped
}

// readStatus reads the status file of a process or thread; nil if that is gone.
func readStatus(dir string) map[string]string {
	text, err := os.ReadFile(dir + "/status")
	if err != nil {
		return nil
	}
	fields := map[string]string{}
	for line := range strings.Lines(string(text)) {
		name, value, _ := strings.Cut(line, ":")
		fields[name] = strings.TrimSpace(value)
	}
	return fields
}

// hasSignal reports whether a signal mask from a status file contains sig. An unparsable mask contains every
// signal.
func hasSignal(mask string, sig syscall.Signal) bool {
	bits, err := strconv.ParseUint(mask, 16, 64)
	return err != nil || bits&(1<<(sig-1)) != 0
}

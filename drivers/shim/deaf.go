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

// Reception is what a signal to the task's main process would meet at one moment.
// The kernel drops a signal to process 1 of a PID namespace unless that is prepared for it.
type Reception int

// Receptions, from the surest delivery to none.
const (
	// Received: the process is not process 1, or handles the signal, waits for it or has
	// chosen to ignore it. It is also the answer in any doubt.
	Received Reception = iota
	// Blocked: a thread blocks it, as for signalfd, or for a moment as shells do around fork.
	Blocked
	// DroppedBusy: nothing is prepared, but a thread is working. It may be about to
	// install a handler, or to return from sigtimedwait.
	DroppedBusy
	// Dropped: nothing is prepared, and all threads sleep.
	Dropped
)

// signalWaits are the numbers of rt_sigtimedwait, also those of 32-bit programs on x86 and ARM.
var signalWaits = []string{strconv.Itoa(unix.SYS_RT_SIGTIMEDWAIT), "177", "421"}

// Reception looks at the task's main process and all its threads.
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

// threadReception cannot go by the thread's mask alone: sigwait and sigtimedwait
// take the signals that they wait for out of it.
func threadReception(dir string, sig syscall.Signal) Reception {
	status := readStatus(dir)
	if status == nil {
		return DroppedBusy // it has just ended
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
	case err != nil, slices.Contains(signalWaits, number): // the file needs the right to trace, and some kernels lack it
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

// hasSignal reads a mask of a status file. One that cannot be read has every signal.
func hasSignal(mask string, sig syscall.Signal) bool {
	bits, err := strconv.ParseUint(mask, 16, 64)
	return err != nil || bits&(1<<(sig-1)) != 0
}

package shim

import (
	"errors"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/shim/cgroup"
)

// killRounds limits the passes over a session whose members keep forking, and killPause is the pause between them.
const (
	killRounds = 100
	killPause  = 5 * time.Millisecond
)

// openProcess returns a pidfd for the process with that ID and start time, or ESRCH if it is gone or a zombie.
func openProcess(pid int, start uint64) (int, error) {
	if pid <= 1 {
		return -1, unix.ESRCH
	}
	fd, err := unix.PidfdOpen(pid, 0)
	if errors.Is(err, unix.EINVAL) { // kernels before 6.9 return this for a process that is being reaped
		return -1, unix.ESRCH
	}
	if err != nil {
		return -1, err
	}
	if s, ok := ReadProcess(pid); !ok || s.Start != start || s.Zombie() {
		unix.Close(fd)
		return -1, unix.ESRCH
	}
	return fd, nil
}

func signalProcess(pid int, start uint64, sig syscall.Signal) error {
	fd, err := openProcess(pid, start)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	return unix.PidfdSendSignal(fd, sig, nil, 0)
}

// killOrphans kills what a dead shim left behind: the main process, and everything in the task's cgroup or,
// without one, in its session.
func killOrphans(pid int, start uint64, cgroupDir string) {
	if pid <= 1 {
		return
	}
	_ = signalProcess(pid, start, unix.SIGKILL) // it may already be gone
	if cgroupDir != "" {
		cgroup.Kill(cgroupDir)
		return
	}
	for range killRounds {
		if killSession(pid, start) == 0 {
			return
		}
		time.Sleep(killPause)
	}
}

// killSession kills the processes of a session and returns their number. It spares processes older than the
// leader, which belong to an earlier session with the same ID.
func killSession(leader int, start uint64) int {
	n := 0
	for _, p := range AllProcesses() {
		if p.Session == leader && p.Start >= start && !p.Zombie() {
			_ = signalProcess(p.PID, p.Start, unix.SIGKILL)
			n++
		}
	}
	return n
}

//go:build linux

package host

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/go-plugin/runner"
	"golang.org/x/sys/unix"
)

// attached implements go-plugin's runner for a plugin process that another process started.
type attached struct {
	pid    int
	pidfd  *os.File
	stderr *os.File // nil when it cannot be read
	done   chan struct{}

	mu    sync.Mutex // guards ended; pidfd stays open until ended is set
	ended bool
}

var _ runner.AttachedRunner = (*attached)(nil)

// dialTime bounds the first connection to a process that may hang.
const dialTime = 2 * time.Second

// attach finds the process that r describes and starts reading its log. It returns ErrGone if the process is not
// running or not listening.
func attach(r *Reattach, lines *lineLog) (*attached, error) {
	fd, err := unix.PidfdOpen(r.PID, unix.PIDFD_NONBLOCK)
	if err != nil {
		return nil, fmt.Errorf("%w: process %d: %w", ErrGone, r.PID, err)
	}
	a := &attached{pid: r.PID, pidfd: os.NewFile(uintptr(fd), "pidfd"), done: make(chan struct{})}
	// Check the start time only after opening the pidfd, so that both refer to the same process.
	ticks, err := startTicks(r.PID)
	if err != nil || ticks != r.StartTicks {
		a.pidfd.Close()
		return nil, fmt.Errorf("%w: process %d is another one now", ErrGone, r.PID)
	}
	if a.stderr, err = os.OpenFile(fmt.Sprintf("/proc/%d/fd/2", r.PID), os.O_RDONLY|syscall.O_NONBLOCK, 0); err != nil {
		lines.log.Warn("cannot read the log of the reattached plugin", "error", err)
	}
	go a.run(lines)
	conn, err := net.DialTimeout(r.Network, r.Addr, dialTime)
	if err != nil {
		// The process is ours but unusable. Kill it, so that it does not run alongside its replacement.
		err = errors.Join(fmt.Errorf("%w: process %d does not listen: %w", ErrGone, r.PID, err), a.Kill(context.Background()))
		<-a.done
		return nil, err
	}
	return a, conn.Close()
}

// run copies the process's log until it exits.
func (a *attached) run(lines *lineLog) {
	read := make(chan struct{})
	go func() {
		defer close(read)
		if a.stderr != nil {
			_, _ = io.Copy(lines, a.stderr)
		}
	}()
	a.wait()
	if a.stderr != nil {
		_ = a.stderr.SetReadDeadline(time.Now().Add(drainTime))
		<-read
		a.stderr.Close()
	}
	a.mu.Lock()
	a.pidfd.Close()
	a.ended = true
	a.mu.Unlock()
	close(a.done)
}

// release stops reading the process's log, so that another host can take over.
func (a *attached) release() {
	if a.stderr != nil {
		_ = a.stderr.SetReadDeadline(time.Now())
	}
}

// wait returns when the process has ended, which makes its pidfd readable.
func (a *attached) wait() {
	conn, err := a.pidfd.SyscallConn()
	if err == nil {
		err = conn.Read(func(fd uintptr) bool {
			poll := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
			n, err := unix.Poll(poll, 0)
			return err == nil && n > 0
		})
	}
	// The runtime cannot wait on the descriptor, so poll instead.
	for err != nil && !errors.Is(unix.PidfdSendSignal(int(a.pidfd.Fd()), 0, nil, 0), unix.ESRCH) {
		time.Sleep(drainTime)
	}
}

// Wait waits for the end of the process.
func (a *attached) Wait(context.Context) error {
	<-a.done
	return nil
}

// Kill kills the process. It is not an error if it has already exited.
func (a *attached) Kill(context.Context) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.ended {
		return nil
	}
	conn, err := a.pidfd.SyscallConn()
	if err != nil {
		return err
	}
	var sent error
	err = conn.Control(func(fd uintptr) { sent = unix.PidfdSendSignal(int(fd), unix.SIGKILL, nil, 0) })
	if errors.Is(sent, unix.ESRCH) {
		sent = nil
	}
	return errors.Join(err, sent)
}

// ID is the process id.
func (a *attached) ID() string { return strconv.Itoa(a.pid) }

// PluginToHost returns the address unchanged.
func (a *attached) PluginToHost(network, addr string) (string, string, error) {
	return network, addr, nil
}

// HostToPlugin returns the address unchanged.
func (a *attached) HostToPlugin(network, addr string) (string, string, error) {
	return network, addr, nil
}

// startTicks returns a process's start time in clock ticks since boot, which is field 22 of /proc/<pid>/stat.
// Fields are counted from the end of the name, which may contain spaces.
func startTicks(pid int) (uint64, error) {
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0, err
	}
	fields := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:])
	if len(fields) < 20 {
		return 0, fmt.Errorf("unreadable state of process %d", pid)
	}
	return strconv.ParseUint(string(fields[19]), 10, 64)
}

// Runs reports whether the process is still there.
func (r Reattach) Runs() bool {
	ticks, err := startTicks(r.PID)
	return err == nil && ticks == r.StartTicks
}

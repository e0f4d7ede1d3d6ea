//go:build linux

package host

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/go-plugin/runner"
	"golang.org/x/sys/unix"
)

// drainTime limits how long a dead process's remaining output is read, since its children may keep the pipe open
// forever.
const drainTime = 200 * time.Millisecond

// child implements go-plugin's runner for a process that this host starts. The process's stderr is logged directly instead of
// through go-plugin, so that it is handled the same way after reattaching.
type child struct {
	ctx    context.Context // applies only to the start
	cmd    *exec.Cmd
	detach bool
	join   []string // control groups of a detached process
	lines  *lineLog

	process        atomic.Pointer[os.Process]
	stdout, stderr *os.File // our ends of its pipes
	done           chan struct{}
	exit           error // the process's exit error; valid once done is closed
	logs           sync.WaitGroup

	signal syscall.Signal // set by Diagnose if a signal ended the process before its handshake
}

var _ runner.Runner = (*child)(nil)

// pipe creates a pipe whose write end is also open for reading. The pipe then always has a reader, so the process
// gets no SIGPIPE when the host's end is closed.
func pipe() (read, write *os.File, err error) {
	read, oneWay, err := os.Pipe()
	if err != nil {
		return nil, nil, err
	}
	defer oneWay.Close()
	// Avoid os.OpenFile, which would make the pipe non-blocking for the child too.
	path := fmt.Sprintf("/proc/self/fd/%d", oneWay.Fd())
	fd, err := unix.Open(path, unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		read.Close()
		return nil, nil, &os.PathError{Op: "open", Path: path, Err: err}
	}
	return read, os.NewFile(uintptr(fd), "pipe"), nil
}

// Start starts the process in a session of its own, out of reach of the signals
// of the agent's terminal.
func (c *child) Start(context.Context) error {
	stdout, childOut, err := pipe()
	if err != nil {
		return err
	}
	defer childOut.Close()
	stderr, childErr, err := pipe()
	if err != nil {
		stdout.Close()
		return err
	}
	defer childErr.Close()
	c.stdout, c.stderr = stdout, stderr
	c.cmd.Stdin = nil
	c.cmd.Stdout = childOut
	c.cmd.Stderr = childErr
	c.cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	if !c.detach {
		c.cmd.SysProcAttr.Pdeathsig = syscall.SIGKILL
	}
	started := make(chan error, 1)
	go c.run(started)
	if err := <-started; err != nil {
		stdout.Close()
		stderr.Close()
		return err
	}
	if c.ctx.Err() != nil {
		// The context was cancelled before the process existed, so nothing killed it then. Kill it now.
		return errors.Join(c.ctx.Err(), c.Kill(c.ctx))
	}
	return nil
}

// run starts the process and waits for it. Unless the process is detached, it stays on one thread, because the
// kernel sends Pdeathsig when the thread that started a process exits.
func (c *child) run(started chan<- error) {
	if !c.detach {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
	}
	defer close(c.done)
	if err := c.cmd.Start(); err != nil {
		started <- err
		return
	}
	c.process.Store(c.cmd.Process)
	c.leaveCgroups()
	c.resetOOMScore()
	c.logs.Go(func() { _, _ = io.Copy(c.lines, c.stderr) })
	started <- nil
	c.exit = c.cmd.Wait()
	deadline := time.Now().Add(drainTime)
	// Setting a deadline cannot fail, because these pipes use the runtime's poller.
	_ = c.stdout.SetReadDeadline(deadline)
	_ = c.stderr.SetReadDeadline(deadline)
	c.logs.Wait()
	c.stderr.Close()
	c.stdout.Close()
}

// leaveCgroups moves a detached process out of the agent's cgroups. It has no children yet, since it has received no
// request.
func (c *child) leaveCgroups() {
	if !c.detach {
		return
	}
	for _, file := range c.join {
		if err := os.WriteFile(file, []byte(strconv.Itoa(c.cmd.Process.Pid)), 0o644); err != nil {
			c.lines.log.Warn("the plugin stays in the agent's control group, and may end with it", "error", err)
		}
	}
}

// resetOOMScore resets the negative oom_score_adj that service managers give to agents. The plugin's tasks would inherit
// it, and one that exceeds its memory limit could then never be killed.
func (c *child) resetOOMScore() {
	file := fmt.Sprintf("/proc/%d/oom_score_adj", c.cmd.Process.Pid)
	score, err := os.ReadFile(file)
	if err == nil && bytes.HasPrefix(score, []byte("-")) {
		err = os.WriteFile(file, []byte("0"), 0o644)
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) && !errors.Is(err, syscall.ESRCH) { // the process may already have exited
		c.lines.log.Warn("cannot reset the plugin's OOM score, so the kernel may kill other processes before its tasks", "error", err)
	}
}

// Wait waits for the end of the process.
func (c *child) Wait(context.Context) error {
	<-c.done
	return c.exit
}

// Kill kills the process. It is not an error if there is none.
func (c *child) Kill(context.Context) error {
	p := c.process.Load()
	if p == nil {
		return nil
	}
	if err := p.Kill(); !errors.Is(err, os.ErrProcessDone) {
		return err
	}
	return nil
}

// release stops reading the process's log, so that another host can take over.
func (c *child) release() { _ = c.stderr.SetReadDeadline(time.Now()) }

// Stdout returns the process's standard output, which carries the handshake.
func (c *child) Stdout() io.ReadCloser { return c.stdout }

// Stderr returns an empty reader to go-plugin, because this package logs the real stream itself.
func (c *child) Stderr() io.ReadCloser { return io.NopCloser(strings.NewReader("")) }

// Name is the program's path.
func (c *child) Name() string { return c.cmd.Path }

// ID is the process id, empty without a process.
func (c *child) ID() string {
	if p := c.process.Load(); p != nil {
		return strconv.Itoa(p.Pid)
	}
	return ""
}

// Diagnose explains an invalid handshake. It is called before go-plugin kills the process, so any signal that has ended the
// process came from elsewhere.
func (c *child) Diagnose(context.Context) string {
	select {
	case <-c.done:
		if status, ok := c.cmd.ProcessState.Sys().(syscall.WaitStatus); ok && status.Signaled() {
			c.signal = status.Signal()
		}
	case <-time.After(drainTime):
	}
	return "The program is not a plugin, or was built for another machine, or lacks a library."
}

// PluginToHost returns the address unchanged, since plugin and host are on the same machine.
func (c *child) PluginToHost(network, addr string) (string, string, error) { return network, addr, nil }

// HostToPlugin returns the address unchanged.
func (c *child) HostToPlugin(network, addr string) (string, string, error) { return network, addr, nil }

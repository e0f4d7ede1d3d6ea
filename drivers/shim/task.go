package shim

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/shim/cgroup"
)

// ErrExited is returned for a signal to a task that has ended.
var ErrExited = errors.New("the task has already exited")

// ErrNoTask is returned by Load when the directory holds no task of this boot.
var ErrNoTask = errors.New("no task was started in this control directory")

// signalBase is added to a signal's number to form an exit code, as in shells.
const signalBase = 128

// Exit tells how a task ended.
type Exit struct {
	// Code is the exit status, or 128 + Signal.
	Code   int
	Signal int
	At     time.Time
	// Lost is set when nobody could record the exit: the shim was killed, or
	// the machine restarted.
	Lost bool
	// Stragglers is how many descendants were killed after the task's end.
	Stragglers int
	// DroppedLogBytes counts output that could not be logged, for instance on a full disk.
	DroppedLogBytes uint64
}

// Task is a running or ended task. All methods are safe for concurrent use.
type Task struct {
	dir, killDir string
	shimPID      int
	pid          int
	start        uint64 // start time of pid, in ticks since boot
	startedAt    time.Time
	pidfd        *os.File // pidfd of the shim; nil if the shim had already exited
	done         chan struct{}
	exit         Exit // valid when done is closed
	release      sync.Once
	// Warnings describe optional settings that the kernel refused.
	Warnings []string
}

// PID of the task's main process, in the host's numbering.
func (t *Task) PID() int { return t.pid }

// ShimPID is the process id of the task's shim.
func (t *Task) ShimPID() int { return t.shimPID }

// StartedAt is when the task's program was executed.
func (t *Task) StartedAt() time.Time { return t.startedAt }

// Done is closed when the task has ended and its exit is known.
func (t *Task) Done() <-chan struct{} { return t.done }

// Exited returns how the task ended, and whether it has.
func (t *Task) Exited() (Exit, bool) {
	select {
	case <-t.done:
		return t.exit, true
	default:
		return Exit{}, false
	}
}

// Wait blocks until the task has ended or ctx does.
func (t *Task) Wait(ctx context.Context) (Exit, error) {
	select {
	case <-t.done:
		return t.exit, nil
	case <-ctx.Done():
		return Exit{}, context.Cause(ctx)
	}
}

// Signal sends sig to the task's main process.
func (t *Task) Signal(sig syscall.Signal) error {
	if _, over := t.Exited(); over {
		return ErrExited
	}
	err := signalProcess(t.pid, t.start, sig)
	if errors.Is(err, unix.ESRCH) {
		return ErrExited
	}
	return err
}

// Stop is Signal for the signal that asks a task to end. A shell or npm exits on it, and leaves the app behind. So if the task has
// an init process, the shim then sends SIGTERM to the orphans, and waits for them until Kill.
func (t *Task) Stop(sig syscall.Signal) error {
	t.signalShim(unix.SIGUSR2)
	return t.Signal(sig)
}

// signalShim does nothing if the shim has exited. Those of older versions leave these signals blocked.
func (t *Task) signalShim(sig syscall.Signal) {
	if t.pidfd == nil {
		return
	}
	if conn, err := t.pidfd.SyscallConn(); err == nil {
		_ = conn.Control(func(fd uintptr) { _ = unix.PidfdSendSignal(int(fd), sig, nil, 0) })
	}
}

// Kill ends the task and all its descendants and waits until they are gone and
// the exit is recorded.
func (t *Task) Kill(ctx context.Context) error {
	t.signalShim(unix.SIGALRM) // ends the wait of Stop
	for wait := 20 * time.Millisecond; ; wait = 200 * time.Millisecond {
		// The shim kills the descendants once the main process is dead. If that takes too long, the whole cgroup
		// is killed as well.
		err := signalProcess(t.pid, t.start, unix.SIGKILL)
		if err != nil && !errors.Is(err, unix.ESRCH) {
			return err
		}
		select {
		case <-t.done:
			return nil
		case <-ctx.Done():
			return fmt.Errorf("the task did not die: %w", context.Cause(ctx))
		case <-time.After(wait):
		}
		if t.killDir != "" {
			cgroup.Kill(t.killDir)
		}
	}
}

// Release stops watching the task, which keeps running. Done is closed only if the task has already ended. The
// Task must not be used afterwards.
func (t *Task) Release() {
	t.release.Do(func() {
		if t.pidfd != nil {
			t.pidfd.Close()
		}
	})
}

// Remove deletes the control directory of an ended task and releases it.
func (t *Task) Remove() error {
	if _, over := t.Exited(); !over {
		return errors.New("the task is still running")
	}
	t.Release()
	return os.RemoveAll(t.dir)
}

// watchShim takes ownership of pidfd and starts a goroutine that waits for the shim to exit and then sets t.exit.
// Release also ends the goroutine. It waits in the runtime's poller, so it needs no thread of its own.
func (t *Task) watchShim(pidfd int) error {
	if err := unix.SetNonblock(pidfd, true); err != nil {
		unix.Close(pidfd)
		return os.NewSyscallError("fcntl", err)
	}
	t.pidfd = os.NewFile(uintptr(pidfd), "pidfd")
	conn, err := t.pidfd.SyscallConn()
	if err != nil {
		return err
	}
	go func() {
		if conn.Read(hasExited) == nil {
			t.ended()
		}
	}()
	return nil
}

func hasExited(fd uintptr) bool {
	p := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}
	n, _ := unix.Poll(p, 0)
	return n > 0
}

// ended reaps the shim, determines the task's exit and closes t.done.
func (t *Task) ended() {
	var ws unix.WaitStatus
	reaped, err := unix.Wait4(t.shimPID, &ws, unix.WNOHANG, nil)
	exit, ok := readExit(t.dir)
	switch {
	case ok:
	case err == nil && reaped == t.shimPID && ws.Exited():
		// The shim could not write the record, for example because the directory is gone. Its own exit status
		// mirrors the task's.
		exit = Exit{Code: ws.ExitStatus(), At: time.Now()}
		if exit.Code > signalBase {
			exit.Signal = exit.Code - signalBase
		}
	default:
		exit = Exit{Lost: true, Code: signalBase + int(unix.SIGKILL), Signal: int(unix.SIGKILL), At: time.Now()}
		killOrphans(t.pid, t.start, t.killDir)
	}
	t.exit = exit
	close(t.done)
}

func readExit(dir string) (Exit, bool) {
	b, err := os.ReadFile(filepath.Join(dir, "exit"))
	if err != nil {
		return Exit{}, false
	}
	r := parseRecord(b)
	if r == nil {
		return Exit{}, false
	}
	e := Exit{
		Code: int(r.num("code")), Signal: int(r.num("signal")), At: time.Unix(0, r.num("time")),
		Stragglers: int(r.num("stragglers")), DroppedLogBytes: uint64(r.num("dropped")),
	}
	if e.Signal != 0 {
		e.Code = signalBase + e.Signal
	}
	return e, true
}

// Load reattaches to the task whose shim keeps its records in dir. The task may have ended already. If the shim
// died without an exit record, the task is killed and reported as lost. For a task that was running when the
// machine went down, Load returns ErrNoTask.
func Load(dir string) (*Task, error) {
	b, err := os.ReadFile(filepath.Join(dir, "status"))
	if errors.Is(err, os.ErrNotExist) {
		return nil, ErrNoTask
	}
	if err != nil {
		return nil, err
	}
	r := parseRecord(b)
	if r == nil {
		return nil, fmt.Errorf("the status record in %s is damaged", dir)
	}
	t := &Task{
		dir: dir, killDir: r["cgroup"], shimPID: int(r.num("shim")),
		pid: int(r.num("pid")), start: uint64(r.num("start")),
		startedAt: time.Unix(0, r.num("time")), done: make(chan struct{}),
	}
	if r["boot"] != bootID() {
		if _, known := readExit(dir); !known {
			return nil, ErrNoTask // it ended with the machine, which does not count as a failure
		}
		t.pid = 0
		t.start = 0
		t.killDir = "" // process IDs and cgroups of an earlier boot are meaningless
		t.ended()
		return t, nil
	}
	fd, err := openProcess(t.shimPID, uint64(r.num("shimstart")))
	if err != nil {
		t.ended()
		return t, nil
	}
	return t, t.watchShim(fd)
}

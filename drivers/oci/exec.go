package oci

import (
	"context"
	"errors"
	"fmt"
	"os"
	osexec "os/exec"
	"runtime"
	"strings"
	"sync"
	"syscall"

	"github.com/opencontainers/runc/libcontainer"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/entry"
	"github.com/steppe-project/steppe/drivers/entry/embedded"
	"github.com/steppe-project/steppe/drivers/shim"
	"github.com/steppe-project/steppe/drivers/shim/session"
	"github.com/steppe-project/steppe/drivers/shim/tasks"
	"github.com/steppe-project/steppe/internal/keylock"
	"github.com/steppe-project/steppe/plugins"
)

// ContainerID names libcontainer's state below a run's control directory.
const ContainerID = "container"

// Launch sets up p so that its shim starts the container that spec describes.
func Launch(p *tasks.Plan, spec *entry.Spec) error {
	spec.Root, spec.ID = p.State.Dir, ContainerID
	spec.Init = p.Shim.Init
	spec.OwnMounts = spec.Image != nil || spec.Config.RootPropagation == 0
	if err := stageFilter(spec); err != nil {
		return err
	}
	payload, err := spec.Encode()
	if err != nil {
		return err
	}
	p.Shim.Launch = payload
	p.Shim.Launcher = embedded.Path()
	p.Shim.OwnMounts = spec.OwnMounts
	return nil
}

// Inside returns a command to execute in a task's container, with the user, environment and directory of spec.
// imageUser, if set, overrides the user and is looked up in the container's /etc/passwd.
func Inside(task *tasks.Task, spec *entry.Spec, imageUser string) (session.Command, error) {
	container, err := loadContainer(task.State.Dir)
	if err != nil {
		return nil, fmt.Errorf("the task's container: %w", err)
	}
	if imageUser != "" {
		state, err := container.State()
		if err != nil {
			return nil, fmt.Errorf("the task's container: %w", err)
		}
		if err := spec.Become(imageUser, state.InitProcessPid); err != nil {
			return nil, err
		}
	}
	process := spec.Process()
	if caps := container.Config().Capabilities; caps != nil && spec.UID == 0 { // root gets the full bounding set, even if the task's user has no capabilities
		process.Capabilities = (&Granted{Bound: caps.Bounding}).For(true)
	}
	return &execCommand{dir: task.State.Dir, container: container, spec: spec, process: process}, nil
}

// execCommand implements session.Command with a process in the task's container.
type execCommand struct {
	dir       string
	container *libcontainer.Container
	spec      *entry.Spec
	process   *libcontainer.Process
}

// starts serializes command starts per container, keyed by the container's directory. The lock is not global, because a start
// blocks while the container's cgroup is starved or frozen, and must not hold up other containers.
var starts keylock.Set[string]

// started holds the process IDs of the commands that have started and whose Wait has not returned.
var started sync.Map

func (v *execCommand) run(ctx context.Context) error {
	if unlock, err := starts.Lock(ctx, v.dir); err == nil {
		defer unlock()
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	runtime.LockOSThread() // for reapFailedStart
	defer runtime.UnlockOSThread()
	if v.container.Config().NoNewKeyring { // the command inherits this thread's
		if err := entry.NewKeyring(); err != nil {
			return err
		}
	}
	if err := v.container.Run(v.process); err != nil {
		reapFailedStart()
		return v.spec.ExplainError(err)
	}
	started.Store(v.Pid(), true)
	return nil
}

// reapFailedStart kills and reaps the processes that libcontainer leaves as children of this one when a start fails
// halfway, as it does if the container is killed meanwhile. One of them is inside the container, whose process 1
// cannot exit while it is a zombie. They are children of the calling thread, which tells them from the processes of
// other starts that are under way.
func reapFailedStart() {
	for again := true; again; { // repeat: a process may have forked since the list was read
		again = false
		for _, p := range shim.AllProcesses() {
			if p.PPID != os.Getpid() || !strings.HasPrefix(p.Name, "runc:[") {
				continue
			}
			if _, isCommand := started.Load(p.PID); isCommand { // a started command has the same name until it executes its program
				continue
			}
			if unix.Waitid(unix.P_PID, p.PID, nil, unix.WEXITED|unix.WNOHANG|unix.WNOWAIT|unix.WNOTHREAD, nil) != nil {
				continue // another thread's child
			}
			_ = unix.Kill(p.PID, unix.SIGKILL) // the process may have exited
			_, err := unix.Wait4(p.PID, nil, 0, nil)
			again = again || err == nil || errors.Is(err, unix.EINTR)
		}
	}
}

func (v *execCommand) StartPipes(ctx context.Context, stdin, stdout, stderr *os.File) error {
	v.process.Stdin = stdin
	v.process.Stdout = stdout
	v.process.Stderr = stderr
	config := v.container.Config()
	if err := entry.GivePipes(&config, v.process.UID, stdin, stdout, stderr); err != nil {
		return err
	}
	return v.run(ctx)
}

// StartTerminal has libcontainer create the terminal inside the container, and receives its master over a socket.
func (v *execCommand) StartTerminal(ctx context.Context) (*os.File, error) {
	ends, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, os.NewSyscallError("socketpair", err)
	}
	defer unix.Close(ends[0])
	theirs := os.NewFile(uintptr(ends[1]), "console")
	defer theirs.Close()
	v.process.ConsoleSocket, v.process.Env = theirs, session.TerminalEnv(v.process.Env)
	if err := v.run(ctx); err != nil {
		return nil, err
	}
	master, err := receiveFile(ends[0])
	if err != nil {
		_ = v.Kill()
		_, _ = v.Wait()
		return nil, fmt.Errorf("the command's terminal: %w", err)
	}
	return master, nil
}

// receiveFile receives one descriptor from a socket. The sender has already started, so the call does not block.
func receiveFile(socket int) (*os.File, error) {
	name, rights := make([]byte, 256), make([]byte, unix.CmsgSpace(4))
	_, n, _, _, err := unix.Recvmsg(socket, name, rights, unix.MSG_CMSG_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("recvmsg", err)
	}
	messages, err := unix.ParseSocketControlMessage(rights[:n])
	if err != nil || len(messages) != 1 {
		return nil, errors.New("no descriptor arrived")
	}
	fds, err := unix.ParseUnixRights(&messages[0])
	if err != nil || len(fds) != 1 {
		return nil, errors.New("no descriptor arrived")
	}
	if err := unix.SetNonblock(fds[0], true); err != nil {
		unix.Close(fds[0])
		return nil, err
	}
	return os.NewFile(uintptr(fds[0]), "terminal"), nil
}

func (v *execCommand) Wait() (plugins.ExitResult, error) {
	defer started.Delete(v.Pid())
	state, err := v.process.Wait()
	if exit := (*osexec.ExitError)(nil); err != nil && !errors.As(err, &exit) {
		return plugins.ExitResult{}, err
	}
	ws, _ := state.Sys().(syscall.WaitStatus)
	if ws.Signaled() {
		return plugins.ExitResult{ExitCode: 128 + int(ws.Signal()), Signal: int(ws.Signal())}, nil
	}
	return plugins.ExitResult{ExitCode: state.ExitCode()}, nil
}

// Pid implements session.Leader.
func (v *execCommand) Pid() int {
	pid, _ := v.process.Pid() // cannot fail after the start
	return pid
}

func (v *execCommand) Kill() error {
	err := v.process.Signal(unix.SIGKILL)
	if errors.Is(err, os.ErrProcessDone) {
		return nil
	}
	return err
}

// Warm makes the launcher, and the filter for some default capabilities, before a task needs them. A task that meets an error in
// either reports it.
func Warm(defaults []string) {
	embedded.Path()
	granted, err := Caps{Default: defaults, Allow: defaults}.Grant()
	if err != nil {
		return
	}
	if profile, _ := Filter(granted.Bound); profile != nil {
		_, _ = inStages(profile)
	}
}

// Package entry holds the short-lived processes by which drivers start
// containers; all of them are this same binary, re-executed.
//
//	driver -> shim -> launcher -> libcontainer's init -> the task
//	                  (ends)      (becomes the task)
//
// A binary that imports this package recognizes the launcher's and libcontainer's arguments in an init function.
// That runs before main and before most other packages are initialized, which keeps a container's start short. The
// shim outlives the launcher and adopts the task.
//
// The launcher mounts the image and the volumes in its own mount namespace, which the container inherits. If the
// shim has created an init process, that joins the container before the task's program runs.
//
// The launcher reports either the task's process ID or an error message to the shim. After an error it leaves
// nothing behind.
//
//	spec := &entry.Spec{Root: dir, ID: "task", Config: config, ...}
//	payload, err := spec.Encode()
//	shim.Start(ctx, &shim.Config{Launch: payload, ...})
package entry

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"time"
	"unsafe"

	"github.com/opencontainers/cgroups"
	_ "github.com/opencontainers/cgroups/devices" // registers support for cgroup device rules
	"github.com/opencontainers/cgroups/manager"
	"github.com/opencontainers/runc/libcontainer"
	"github.com/opencontainers/runc/libcontainer/configs"
	_ "github.com/opencontainers/runc/libcontainer/nsenter" // enters the namespaces before the Go runtime starts
	"github.com/sirupsen/logrus"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/shim"
)

// initArg and initEnv identify libcontainer's init process. libcontainer chooses these values.
const (
	initArg     = "init"
	initEnv     = "_LIBCONTAINER_INITPIPE"
	initTypeEnv = "_LIBCONTAINER_INITTYPE"
)

// Spec is one container to start.
type Spec struct {
	// Root and ID name libcontainer's state: directory Root/ID.
	Root, ID string
	Config   *configs.Config
	Args     []string
	Env      []string
	Cwd      string
	UID, GID int
	Groups   []int
	// JoinLast are cgroup.procs files that the task joins after libcontainer has
	// placed it.
	JoinLast []string
	// Init is true if the shim has created an init process (PID 1) for the container (shim.Config.Init).
	Init bool `json:"Keeper"`
	// JoinPID is the control directory of a running task, whose process namespace the container joins.
	JoinPID string `json:",omitempty"`
	// OwnMounts is true if the launcher has a mount namespace of its own (shim.Config.OwnMounts), which mounting
	// an Image requires.
	OwnMounts bool
	// Image, if set, is mounted as the root file system and replaces Config.Rootfs. UID, GID and Groups are then
	// looked up in the image.
	Image *Image
	// OpenStdin gives the task the standard input that shim.Config.Input has made, instead of /dev/null.
	OpenStdin bool
	// Terminal connects the task's standard input, output and error to a pseudo-terminal.
	Terminal bool
	// Filter is a compiled seccomp filter that the launcher loads and the container inherits. Config.Seccomp then
	// denies the calls that are needed only to set up the container.
	Filter []byte
	// UserDevices lists the paths of the devices in Config.Devices that the task's user should own.
	UserDevices []string `json:",omitempty"`
	// Users, if set, gives a container with an Image a user namespace.
	Users *Users `json:",omitempty"`

	home                string   // home directory of the image's user
	joined, joinedUsers *os.File // keep the namespaces of JoinPID open
}

// Encode is the payload for shim.Config.Launch.
func (s *Spec) Encode() ([]byte, error) { return json.Marshal(s) }

func init() { Main(os.Args) }

// Main runs the launcher or libcontainer's init if the arguments ask for one, and then never returns. Otherwise it
// returns false. This package's init function already calls it, so a call from main only documents the branch.
func Main(args []string) (handled bool) {
	switch {
	case len(args) < 2:
		return false
	case args[1] == initArg && os.Getenv(initEnv) != "":
		debug.SetGCPercent(-1) // no GC needed: this process lives for milliseconds
		prepareInit()
		libcontainer.Init()
	case args[1] == shim.LauncherArg && len(args) == 2:
		debug.SetGCPercent(-1)
		// During package initialization this goroutine is locked to its thread, so every switch to one of
		// libcontainer's goroutines would also switch threads.
		go func() { os.Exit(launch()) }()
		select {}
	case args[1] == mountProcArg && len(args) == 3:
		if mountProc(args[2]) != nil {
			os.Exit(1)
		}
		os.Exit(0)
	}
	return false
}

// usualTimerSlack is the kernel's default, in nanoseconds. The shim gives a launcher more, which init inherits.
const usualTimerSlack = 50_000

// prepareInit keeps from the task's program what only the start needs.
func prepareInit() {
	if os.Getenv(initTypeEnv) == "standard" { // and not a further command in a container
		unix.CloseOnExec(execNoticeFD)
		_ = unix.Prctl(unix.PR_SET_TIMERSLACK, usualTimerSlack, 0, 0, 0) // cannot fail
	}
}

// launch is the launcher's main function. It returns the exit code.
func launch() int {
	report := shim.NewReport()
	// Without this, libcontainer's log messages would end up in the task's log.
	logrus.SetLevel(logrus.WarnLevel)
	logrus.SetFormatter(&logrus.TextFormatter{DisableColors: true, DisableTimestamp: true})
	logrus.SetOutput(warner{report})
	var spec Spec
	if err := json.NewDecoder(os.Stdin).Decode(&spec); err != nil {
		report.Failed(fmt.Errorf("the container launcher cannot read its task: %w", err))
		return 1
	}
	pid, err := spec.start(report)
	if err != nil {
		report.Failed(spec.ExplainError(err))
		return 1
	}
	if err := report.Started(pid); err != nil {
		return 1
	}
	return 0
}

// warner turns libcontainer's log messages into task events.
type warner struct{ report *shim.Report }

func (w warner) Write(p []byte) (int, error) {
	w.report.Warn(strings.TrimSpace(string(p)))
	return len(p), nil
}

// start runs the container and returns the process id of its init.
func (s *Spec) start(report *shim.Report) (pid int, err error) {
	initProcess, err := s.joinPIDNamespace()
	if err != nil {
		return 0, err
	}
	if err := s.prepareMounts(report.Warn); err != nil {
		return 0, err
	}
	hooksDone, err := s.prepareHooks(report)
	if err != nil {
		return 0, err
	}
	defer hooksDone()
	s.inheritFromShim()
	weigh := s.postponeWeight()
	container, err := libcontainer.Create(s.Root, s.ID, s.Config)
	if err != nil {
		return 0, err
	}
	defer func() {
		if err != nil {
			if s.outOfMemory() {
				err = errors.New(outOfMemory)
			}
			_ = container.Signal(unix.SIGKILL)
			err = errors.Join(err, s.discard())
		}
	}()
	p, executed, err := s.mainProcess(report)
	if err != nil {
		return 0, err
	}
	if err := loadFilter(s.Filter); err != nil {
		return 0, err
	}
	if err := container.Start(p); err != nil {
		return 0, err
	}
	p.ExtraFiles[0].Close()
	if pid, err = p.Pid(); err != nil {
		return 0, err
	}
	state, err := container.State()
	if err != nil {
		return 0, err
	}
	if initProcess != nil {
		if err := s.moveInitInside(initProcess, state.CgroupPaths, pid); err != nil {
			return 0, err
		}
	}
	if err := weigh(state.CgroupPaths); err != nil {
		return 0, err
	}
	if err := s.remember(); err != nil {
		return 0, err
	}
	for _, file := range s.JoinLast {
		if err := cgroups.WriteCgroupProc(filepath.Dir(file), pid); err != nil {
			return 0, err
		}
	}
	before := comm(pid)
	if err := container.Exec(); err != nil {
		return 0, err
	}
	return pid, s.awaitExec(pid, before, executed)
}

// prepareMounts mounts the image and volumes, if the launcher has its own mount namespace.
func (s *Spec) prepareMounts(warn func(string)) error {
	if s.Image != nil {
		if err := s.enter(s.Image, warn); err != nil {
			return err
		}
	} else if s.OwnMounts {
		if err := unix.Mount("", "/", "", unix.MS_SLAVE|unix.MS_REC, ""); err != nil {
			return os.NewSyscallError("mount", err)
		}
	}
	s.giveDevicesToUser()
	if s.Users != nil {
		return s.enterUsers(warn)
	}
	if s.Image != nil || s.OwnMounts {
		s.premount()
	}
	return nil
}

// mainProcess is like Process, and also connects the task's standard input and output. The pipe executed ends when the
// process executes the task's program or exits, once the caller has closed its own copy of the other end, in p.ExtraFiles.
func (s *Spec) mainProcess(report *shim.Report) (p *libcontainer.Process, executed *os.File, err error) {
	stdin, err := s.stdin()
	if err != nil {
		return nil, nil, err
	}
	executed, notice, err := os.Pipe()
	if err != nil {
		return nil, nil, err
	}
	p = s.Process()
	p.ExtraFiles = []*os.File{notice}
	p.Init = true
	p.Stdin = stdin
	p.Stdout = os.Stdout
	p.Stderr = os.Stderr
	if s.Terminal {
		p.ConsoleSocket = report.Console()
	}
	return p, executed, GivePipes(s.Config, s.UID, stdin, os.Stdout, os.Stderr)
}

// loadFilter applies a seccomp filter to all threads of this process.
func loadFilter(code []byte) error {
	if len(code) == 0 {
		return nil
	}
	program := unix.SockFprog{Len: uint16(len(code) / unix.SizeofSockFilter), Filter: (*unix.SockFilter)(unsafe.Pointer(&code[0]))}
	const flags = unix.SECCOMP_FILTER_FLAG_TSYNC | unix.SECCOMP_FILTER_FLAG_TSYNC_ESRCH
	if _, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, flags, uintptr(unsafe.Pointer(&program))); errno != 0 {
		return fmt.Errorf("the system call filter cannot be loaded: %w", errno)
	}
	return nil
}

func (s *Spec) stdin() (*os.File, error) {
	if !s.OpenStdin {
		return os.Open(os.DevNull)
	}
	path := filepath.Join(s.Root, shim.InputFile)
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_CLOEXEC, 0) // os.Open would make it non-blocking
	if err != nil {
		return nil, &os.PathError{Op: "open", Path: path, Err: err}
	}
	return os.NewFile(uintptr(fd), path), nil
}

// libcontainer's init executes the task's program shortly after Exec returns. The launcher waits for that, because
// until then a signal would reach the wrong program.
const (
	execNoticeFD = 3 // in init, the first of libcontainer.Process.ExtraFiles
	execPoll     = 100 * time.Microsecond
	execWait     = 20 * time.Second // long, because a task with few CPU shares starts slowly on a busy machine
)

// awaitExec waits until the process's name differs from before. If the process exits under its old name, the
// kernel refused to execute the program, and awaitExec returns an error.
func (s *Spec) awaitExec(pid int, before string, executed *os.File) error {
	end := time.Now().Add(execWait)
	// The end of the pipe does not tell which of the two happened, so the loop decides, usually at once.
	if executed.SetReadDeadline(end) == nil {
		_, _ = executed.Read(make([]byte, 1))
	}
	for ; comm(pid) == before; time.Sleep(execPoll) {
		var ws unix.WaitStatus
		if got, _ := unix.Wait4(pid, &ws, unix.WNOHANG, nil); got == pid {
			return fmt.Errorf("exec: %q: %s", s.Args[0], refused)
		}
		if time.Now().After(end) {
			return fmt.Errorf("the task's program was not executed within %v", execWait)
		}
	}
	return nil
}

// comm returns the name of a process. It also works for zombies.
func comm(pid int) string {
	b, _ := os.ReadFile(fmt.Sprintf("/proc/%d/comm", pid))
	return string(b)
}

// Process returns the libcontainer process for s: the task's main process, or a command to execute next to it.
func (s *Spec) Process() *libcontainer.Process {
	return &libcontainer.Process{
		Args: s.Args, Env: s.Env, Cwd: s.Cwd, UID: s.UID, GID: s.GID, AdditionalGroups: s.allGroups(),
		LogLevel: strconv.Itoa(int(logrus.WarnLevel)), // otherwise init sends dozens of lines, only to have them dropped
	}
}

// outOfMemory reports whether the OOM killer ended the container during its start.
func (s *Spec) outOfMemory() bool {
	m, err := manager.New(s.Config.Cgroups)
	if err != nil {
		return false
	}
	n, err := m.OOMKillCount()
	return err == nil && n > 0
}

// discard removes the state directory of a container that did not start.
func (s *Spec) discard() error { return os.RemoveAll(filepath.Join(s.Root, s.ID)) }

// allGroups lists the primary group among the supplementary ones, as a login and Docker do.
// Otherwise a setgid program could shed it, and read files that are closed to that group (CVE-2022-36109).
func (s *Spec) allGroups() []int {
	if slices.Contains(s.Groups, s.GID) {
		return s.Groups
	}
	return append([]int{s.GID}, s.Groups...)
}

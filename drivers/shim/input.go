package shim

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// InputFile is the named pipe in the control directory that Config.Input asks for. It must match shim_main.c.
const InputFile = "stdin"

// ErrNoInput means that a task was started without a standard input.
var ErrNoInput = errors.New("the task takes no input: it needs interactive = true, or stdin: true in a manifest")

// Input writes to the standard input of a running task.
type Input struct {
	*os.File
	terminal  bool
	shimPID   int
	shimStart uint64
}

// running reads the status record of a task that has not ended.
func running(dir string) (record, error) {
	b, _ := os.ReadFile(filepath.Join(dir, "status"))
	r := parseRecord(b)
	p, exists := ReadProcess(int(r.num("pid")))
	if r["boot"] != bootID() || !exists || p.Zombie() || p.Start != uint64(r.num("start")) {
		return nil, ErrExited
	}
	return r, nil
}

// OpenProc opens a file in /proc/PID, such as "ns/pid", of the running task whose shim keeps its records in dir.
func OpenProc(dir, name string) (*os.File, error) {
	r, err := running(dir)
	if err != nil {
		return nil, err
	}
	f, err := os.Open("/proc/" + r["pid"] + "/" + name)
	if err != nil {
		return nil, err
	}
	if _, err := running(dir); err != nil { // the process ID may have been reused meanwhile
		f.Close()
		return nil, err
	}
	return f, nil
}

// OpenInput connects to the task whose shim keeps its records in dir.
func OpenInput(dir string) (*Input, error) {
	r, err := running(dir)
	if err != nil {
		return nil, err
	}
	in := &Input{shimPID: int(r.num("shim")), shimStart: uint64(r.num("shimstart"))}
	descriptors, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", in.shimPID))
	for _, link := range descriptors {
		if target, _ := os.Readlink(link); strings.HasSuffix(target, "/ptmx") {
			return in, in.takeTerminal(filepath.Base(link))
		}
	}
	in.File, err = os.OpenFile(filepath.Join(dir, InputFile), os.O_WRONLY|unix.O_NONBLOCK, 0)
	if errors.Is(err, os.ErrNotExist) {
		return nil, ErrNoInput
	}
	return in, err
}

// takeTerminal copies the shim's descriptor of the terminal. Opening its path would make a new terminal.
func (in *Input) takeTerminal(descriptor string) error {
	shim, err := openProcess(in.shimPID, in.shimStart)
	if err != nil {
		return ErrExited
	}
	defer unix.Close(shim)
	number, _ := strconv.Atoi(descriptor)
	fd, err := unix.PidfdGetfd(shim, number, 0)
	if err != nil {
		return fmt.Errorf("the task's terminal: %w", err)
	}
	in.File, in.terminal = os.NewFile(uintptr(fd), "terminal"), true
	return nil
}

// Resize sets the size of the task's terminal, if it has one.
func (in *Input) Resize(height, width int) {
	if conn, err := in.SyscallConn(); err == nil && in.terminal {
		_ = conn.Control(func(fd uintptr) { // fails only if the task has ended
			_ = unix.IoctlSetWinsize(int(fd), unix.TIOCSWINSZ, &unix.Winsize{Row: uint16(height), Col: uint16(width)})
		})
	}
}

// End closes the Input, and lets the task read the end of its input once no other is open.
func (in *Input) End() {
	const endOfText = "\x04"
	if in.terminal {
		_, _ = in.WriteString(endOfText) // fails only if the task has ended
	}
	_ = signalProcess(in.shimPID, in.shimStart, unix.SIGUSR1)
	in.Close()
}

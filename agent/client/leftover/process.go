package leftover

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/steppe-project/steppe/drivers/shim"
	"github.com/steppe-project/steppe/internal/subpath"
)

// Process is a process of this machine. Its handle is a pidfd, so a reused id is never signalled.
type Process struct {
	*os.Process
	Args []string
}

// Processes lists the matching processes in this PID namespace. It skips other namespaces, where the same path may refer to a different file.
func Processes(match func(Process) bool) []Process {
	ours, _ := os.Readlink("/proc/self/ns/pid")
	entries, _ := os.ReadDir("/proc") // ignore the error: without /proc, no agent can be running
	var out []Process
	for _, e := range entries {
		pid, err := strconv.Atoi(e.Name())
		if err != nil || pid == os.Getpid() {
			continue
		}
		handle, err := os.FindProcess(pid)
		if err != nil {
			continue
		}
		p := Process{Process: handle}
		p.Args = p.list("cmdline")
		space, _ := os.Readlink(p.path("ns/pid"))
		if space == ours && match(p) {
			out = append(out, p)
		} else {
			_ = handle.Release() // it only closes the pidfd
		}
	}
	return out
}

func (p Process) path(name string) string { return filepath.Join("/proc", strconv.Itoa(p.Pid), name) }

// list reads the NUL-terminated strings of one of the process's /proc files. The result is empty once the process has exited.
func (p Process) list(name string) []string {
	text, _ := os.ReadFile(p.path(name))
	return strings.FieldsFunc(string(text), func(r rune) bool { return r == 0 })
}

// Is reports whether the process runs a command of this program, such as "agent".
func (p Process) Is(command string) bool { return len(p.Args) > 1 && p.Args[1] == command }

// Holds reports whether the process has path, or a file below it, open. Deleted files count too.
func (p Process) Holds(path string) bool {
	files, _ := os.ReadDir(p.path("fd"))
	return slices.ContainsFunc(files, func(f os.DirEntry) bool {
		target, _ := os.Readlink(p.path("fd/" + f.Name()))
		return subpath.Within(strings.TrimSuffix(target, " (deleted)"), path)
	})
}

// sharesRoot reports whether the process has our root directory, or nothing else is known.
func (p Process) sharesRoot() bool {
	ours, _ := os.Stat("/")
	theirs, err := os.Stat(p.path("root"))
	return err != nil || os.SameFile(ours, theirs)
}

// CheckNoChroot refuses to clean up from within a chroot while an agent runs outside of it. Their directories have the same
// paths, so its tasks and links would be taken for ours.
func CheckNoChroot() error {
	if (Process{Process: &os.Process{Pid: 1}}).sharesRoot() {
		return nil
	}
	if outside := Processes(func(p Process) bool { return (p.Is("agent") || p.Is("__shim")) && !p.sharesRoot() }); len(outside) > 0 {
		return fmt.Errorf("this is a chroot, and Steppe runs outside of it as process %d, which this would stop: only delete the chroot's files",
			outside[0].Pid)
	}
	return nil
}

// ended reports whether the process has exited. A zombie counts as exited once all its threads are gone.
func (p Process) ended() bool {
	now, exists := shim.ReadProcess(p.Pid)
	return p.Signal(syscall.Signal(0)) != nil || !exists || now.Zombie()
}

const (
	pollInterval = 20 * time.Millisecond
	// killTime is how long a killed process may take to end.
	killTime = 5 * time.Second
)

// Await waits until the processes have ended, and returns those that have not.
func Await(ctx context.Context, list []Process, patience time.Duration) []Process {
	list = slices.Clone(list)
	for end := time.Now().Add(patience); ; time.Sleep(pollInterval) {
		list = slices.DeleteFunc(list, Process.ended)
		if len(list) == 0 || ctx.Err() != nil || time.Now().After(end) {
			return list
		}
	}
}

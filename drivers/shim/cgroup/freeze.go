package cgroup

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// freezerArg is the first argument of the helper process that keeps cgroups frozen.
const freezerArg = "__freezer"

// The lines that the freezer process prints. Any other is an error.
const (
	saidFrozen  = "frozen"
	saidTimeout = "timeout"
	saidThawed  = "thawed after "
)

// freezePoll is the interval for checking whether all processes of the cgroups are frozen.
const freezePoll = 500 * time.Microsecond

// ErrFreezeTimeout means that the cgroups were thawed because the time limit expired.
var ErrFreezeTimeout = errors.New("the tasks have been paused for as long as they may be")

// Freezable returns the cgroup directory through which a task can be frozen, or "" if the task has no process in a cgroup of this tree.
func (t *Tree) Freezable(allocID, task string) string {
	for _, reserved := range []bool{false, true} {
		if s := t.Scope(allocID, task, reserved); len(s.PIDs()) > 0 {
			return s.KillDir()
		}
	}
	return ""
}

// Thaw resumes a task if it is frozen.
func (t *Tree) Thaw(allocID, task string) {
	thaw(t.Pods(allocID))
	for _, reserved := range []bool{false, true} {
		if dir := t.Scope(allocID, task, reserved).KillDir(); dir != "" {
			thaw([]string{dir})
		}
	}
}

// WhileFrozen calls do while the cgroups in dirs are frozen, and returns how long they were frozen. If limit expires, they are
// thawed, do's context is canceled, and the error is ErrFreezeTimeout.
//
// A separate helper process freezes and thaws, so that no task stays frozen if the caller is killed or hangs.
func (t *Tree) WhileFrozen(ctx context.Context, dirs []string, limit time.Duration, do func(context.Context) error) (time.Duration, error) {
	cmd := exec.Command("/proc/self/exe", append([]string{freezerArg, limit.String()}, dirs...)...)
	cmd.Args[0] = os.Args[0]
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	in, err := cmd.StdinPipe()
	if err != nil {
		return 0, err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return 0, err
	}
	if err := cmd.Start(); err != nil {
		return 0, fmt.Errorf("start the process that pauses tasks: %w", err)
	}
	defer cmd.Wait()      // the helper's output is more informative than its exit status
	apart, _ := t.Apart() // optional: if the helper is killed with the agent, the next start thaws
	for _, file := range apart {
		_ = os.WriteFile(file, []byte(strconv.Itoa(cmd.Process.Pid)), 0o644)
	}
	_, _ = in.Write([]byte{0}) // a failure shows in the helper's output
	lines := bufio.NewScanner(out)
	if !lines.Scan() || lines.Text() != saidFrozen {
		thaw(dirs)
		return outcome(lines.Text())
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	last := make(chan string)
	go func() {
		lines.Scan()
		thaw(dirs) // thaw here too, in case the freezer process was killed before it could
		cancel()
		last <- lines.Text()
	}()
	failure := do(ctx)
	_ = in.Close()
	paused, err := outcome(<-last)
	if err != nil {
		return 0, err
	}
	return paused, failure
}

// outcome interprets the last line of the freezer process.
func outcome(line string) (time.Duration, error) {
	if text, ok := strings.CutPrefix(line, saidThawed); ok {
		return time.ParseDuration(text)
	}
	switch line {
	case saidTimeout:
		return 0, ErrFreezeTimeout
	case "":
		return 0, errors.New("the process that pauses tasks has ended early")
	}
	return 0, errors.New(line)
}

// FreezerMain runs the helper process of WhileFrozen, if the command line asks for it.
func FreezerMain(args []string) (handled bool) {
	if len(args) < 3 || args[1] != freezerArg {
		return false
	}
	signal.Ignore(syscall.SIGPIPE)
	limit, err := time.ParseDuration(args[2])
	if err != nil {
		fmt.Println(err)
		return true
	}
	if _, err := io.ReadFull(os.Stdin, make([]byte, 1)); err == nil {
		fmt.Println(holdFrozen(args[3:], limit))
	}
	return true
}

// holdFrozen keeps cgroups frozen until standard input is closed, and returns the result line to print.
func holdFrozen(dirs []string, limit time.Duration) string {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP)
	defer stop()
	released := make(chan struct{})
	go func() { // ends with the process
		_, _ = io.Copy(io.Discard, os.Stdin)
		close(released)
	}()
	begun := time.Now()
	timeout := time.After(limit - limit/50) // stop a little before the limit, because thawing takes a moment too
	defer thaw(dirs)
	poll := time.After(0)
	for {
		select {
		case <-poll:
			done, err := freeze(dirs)
			if err != nil {
				return "cannot pause a task: " + err.Error()
			}
			if done {
				fmt.Println(saidFrozen)
			} else {
				poll = time.After(freezePoll)
			}
		case <-released:
			return saidThawed + time.Since(begun).String()
		case <-timeout:
			return saidTimeout
		case <-ctx.Done():
			return "the process that pauses tasks was told to end"
		}
	}
}

// freeze requests that cgroups be frozen, and reports whether they are. On cgroup v1 the request may have to be repeated. A
// cgroup that is gone counts as frozen.
func freeze(dirs []string) (done bool, err error) {
	done = true
	for _, dir := range dirs {
		file, frozen := "cgroup.events", "frozen 1"
		if err = set(dir, "cgroup.freeze", "1"); errors.Is(err, os.ErrNotExist) {
			file, frozen = "freezer.state", "FROZEN"
			err = set(dir, file, frozen)
		}
		state, _ := os.ReadFile(filepath.Join(dir, file))
		switch {
		case err == nil && slices.Contains(strings.Split(string(state), "\n"), frozen):
		case len(readPIDs(dir)) == 0:
		case err != nil:
			return false, err
		default:
			done = false
		}
	}
	return done, nil
}

func thaw(dirs []string) {
	for _, dir := range dirs {
		if set(dir, "cgroup.freeze", "0") != nil {
			_ = set(dir, "freezer.state", "THAWED") // fails if the group is gone
		}
	}
}

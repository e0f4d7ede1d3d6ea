package crash

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"syscall"
	"time"
)

// Work is a scripted workload.
type Work struct {
	// Name identifies the workload, and heads its column in the results table.
	Name string
	// Run performs the workload in dir, and calls say to report each write that was acknowledged. It returns the
	// errors that would end a process of the product.
	Run func(dir string, say func(format string, args ...any)) error
	// Look opens the data that a crash left, calls say to report what it finds, and then makes a few more writes.
	Look func(dir string, say func(format string, args ...any)) error
	// Most, if not 0, limits slow workloads to about this many randomly chosen faults of each kind. Every fault
	// point is still tried at least once.
	Most int
	// Judge compares the acknowledged writes (said) with the data found after the fault (seen).
	Judge func(said, seen []string) error
}

// Works are all workloads.
var Works = []*Work{Server, Migrate, Cluster, Client, Shim}

// The environment variables that configure a workload's process.
const (
	envWork = "STEPPE_CRASH_WORK"
	envDir  = "STEPPE_CRASH_DIR"
	envMode = "STEPPE_CRASH_MODE" // its value is "run" or "look"
)

// exitRefused is the exit code of a process that ended with a clear error message instead of crashing.
const exitRefused = 3

// Main runs a workload instead of the tests, if the process was started for that. Call it from TestMain.
func Main() {
	name := os.Getenv(envWork)
	if name == "" {
		return
	}
	for _, w := range Works {
		if w.Name == name {
			w.main(os.Getenv(envDir), os.Getenv(envMode))
		}
	}
	fmt.Fprintf(os.Stderr, "no workload %q\n", name)
	os.Exit(1)
}

func (w *Work) main(dir, mode string) {
	say := func(format string, args ...any) {
		if _, err := fmt.Fprintf(os.Stdout, format+"\n", args...); err != nil {
			os.Exit(1)
		}
	}
	do := w.Look
	if mode == "run" {
		do = w.Run
		if err := submit(); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
	}
	if err := do(dir, say); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(exitRefused)
	}
	os.Exit(0)
}

// command prepares the process of a workload.
func command(ctx context.Context, w *Work, dir, mode string) (cmd *exec.Cmd, out, text *bytes.Buffer) {
	out, text = new(bytes.Buffer), new(bytes.Buffer)
	cmd = exec.CommandContext(ctx, os.Args[0])
	// System calls must not be interrupted while they wait for the watching process.
	cmd.Env = append(os.Environ(), envWork+"="+w.Name, envDir+"="+dir, envMode+"="+mode, "GODEBUG=asyncpreemptoff=1")
	cmd.Stdout, cmd.Stderr = out, text
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGQUIT) } // on timeout, dump the goroutines to show where it hangs
	cmd.WaitDelay = time.Second
	return cmd, out, text
}

// Refusal is the error of a fresh process that refuses to start on the data that it found.
type Refusal struct{ Text string }

// Error implements error.
func (r *Refusal) Error() string { return r.Text }

// Look opens dir with a fresh process, and returns the lines in which the process reported its findings. The error is a
// *Refusal if the process refused to start with a clear message. Any other error is a test failure.
func Look(ctx context.Context, w *Work, dir string) ([]string, error) {
	cmd, out, text := command(ctx, w, dir, "look")
	err := cmd.Run()
	switch {
	case err == nil:
		return strings.Split(strings.TrimSpace(out.String()), "\n"), nil
	case ctx.Err() != nil:
		return nil, fmt.Errorf("a fresh process hangs: %s%s", lastLines(out.String()), lastLines(text.String()))
	case cmd.ProcessState.ExitCode() == exitRefused && clear(text.String()):
		return nil, &Refusal{strings.TrimSpace(text.String())}
	}
	return nil, fmt.Errorf("a fresh process ended with %w: %s%s", err, lastLines(out.String()), lastLines(text.String()))
}

// words matches the terms that make an error message useful to an operator. A process that refuses to start on damaged data
// must use one of them.
var words = regexp.MustCompile(`damaged|does not hold|no space left|disk is full|input/output error|is missing|are missing`)

// clear reports whether a text is a helpful error message for operators, and not the output of a crash.
func clear(text string) bool {
	return words.MatchString(text) && !strings.Contains(text, "goroutine ")
}

// Verdict classifies the outcome of one injected fault.
type Verdict string

// The acceptable verdicts: all acknowledged data is present, or the server reports that it is not.
const (
	Kept    Verdict = "kept"
	Refused Verdict = "refused"
)

// Weigh judges the result of a fault, by comparing what the workload reported (said) with what a fresh process
// found (seen).
func Weigh(w *Work, said, seen []string, err error) (Verdict, error) {
	var refusal *Refusal
	if errors.As(err, &refusal) {
		return Refused, nil
	}
	if err == nil {
		err = w.Judge(said, seen)
	}
	return Kept, err
}

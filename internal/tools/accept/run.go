package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"text/tabwriter"
	"time"

	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/internal/tools/releases"
)

const (
	passed = "passed"
	failed = "FAILED"
	// cleanUpTime is how long an interrupted suite gets to remove its agents and machines.
	cleanUpTime = 30 * time.Second
)

type result struct {
	Outcome, Commit string
	Took            time.Duration
}

type runner struct {
	dir, commit string
	resume      bool
	out         io.Writer
	// prepare provides what a suite needs, or says what is missing.
	prepare func(need string) error
}

func (r *runner) file(s suite, extension string) string {
	return filepath.Join(r.dir, s.Name+extension)
}

// last returns a suite's last result. One that cannot be read counts as none.
func (r *runner) last(s suite) result {
	var last result
	if text, err := os.ReadFile(r.file(s, ".json")); err != nil || json.Unmarshal(text, &last) != nil {
		return result{Outcome: "not run"}
	}
	return last
}

func (r *runner) runAll(ctx context.Context, suites []suite) error {
	if err := os.MkdirAll(r.dir, 0o755); err != nil {
		return err
	}
	lock, err := os.Open(r.dir)
	if err != nil {
		return err
	}
	defer lock.Close()
	if syscall.Flock(int(lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) != nil {
		return errors.New("another make accept is running in this checkout")
	}
	if !r.resume {
		if err := r.forget(suites); err != nil {
			return err
		}
	}
	for _, s := range suites {
		if r.last(s).Outcome == passed {
			continue
		}
		fmt.Fprintf(r.out, "%s: about %d min, with its log in %s\n", s.Name, s.Minutes, r.file(s, ".log"))
		began := time.Now()
		outcome := r.run(ctx, s)
		if ctx.Err() != nil {
			return nil
		}
		fmt.Fprintf(r.out, "%s: %s\n", s.Name, outcome)
		text, _ := json.Marshal(result{Outcome: outcome, Commit: r.commit, Took: time.Since(began)}) // this type always encodes
		if err := durable.WriteFile(r.file(s, ".json"), text, 0o644); err != nil {
			return err
		}
	}
	return nil
}

// forget removes earlier results, or a run that is interrupted would show the passes of the one before.
func (r *runner) forget(suites []suite) error {
	for _, s := range suites {
		if err := os.Remove(r.file(s, ".json")); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// run returns a suite's outcome.
func (r *runner) run(ctx context.Context, s suite) string {
	for _, need := range s.Needs {
		if err := r.prepare(need); err != nil {
			return "not run: " + err.Error()
		}
	}
	log, err := os.Create(r.file(s, ".log"))
	if err != nil {
		return "not run: " + err.Error()
	}
	defer log.Close()
	cmd := exec.CommandContext(ctx, "bash", "-o", "pipefail", "-c", s.Run)
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGINT) }
	cmd.WaitDelay = cleanUpTime
	if err := cmd.Run(); err != nil {
		fmt.Fprintln(log, "accept:", err)
		return failed
	}
	// go test succeeds if a test is skipped, or if its name has changed.
	if text, err := os.ReadFile(log.Name()); err != nil || strings.Contains(string(text), "[no tests to run]") || skippedAll(string(text)) {
		return "not run: its tests were skipped"
	}
	return passed
}

// skippedAll counts only tests without subtests, because a test also passes if all of its subtests were skipped.
func skippedAll(log string) bool {
	for line := range strings.Lines(log) {
		rest, passed := strings.CutPrefix(strings.TrimSpace(line), "--- PASS: ")
		name, _, _ := strings.Cut(rest, " ")
		if passed && !strings.Contains(log, ": "+name+"/") {
			return false
		}
	}
	return strings.Contains(log, "--- SKIP")
}

// summarize prints the last results, and reports whether all are passes.
func (r *runner) summarize(suites []suite) (all bool) {
	w := tabwriter.NewWriter(r.out, 0, 0, 2, ' ', 0)
	defer w.Flush()
	fmt.Fprintln(w, "\nSUITE\tNEEDS\tABOUT\tTOOK\tCOMMIT\tRESULT")
	count := 0
	for _, s := range suites {
		last, took := r.last(s), ""
		if last.Commit != "" {
			took = last.Took.Round(time.Second).String()
		}
		if last.Outcome == passed {
			count++
		}
		fmt.Fprintf(w, "%s\t%s\t%dm\t%s\t%s\t%s\n", s.Name, strings.Join(s.Needs, ", "), s.Minutes, took, last.Commit, last.Outcome)
	}
	fmt.Fprintf(w, "\n%d of %d have passed. A + after a commit means that the checkout had changes.\n", count, len(suites))
	return count == len(suites)
}

func prepare(need string) error {
	switch need {
	case "root":
		if os.Geteuid() != 0 {
			return errors.New("it needs root")
		}
	case "history":
		all, err := releases.Read(".")
		for _, r := range all {
			if exec.Command("git", "cat-file", "-e", r.Commit).Run() != nil {
				return fmt.Errorf("this clone lacks %s: run git fetch --unshallow", r.Version)
			}
		}
		return err
	default:
		if out, err := exec.Command("internal/tools/setup/setup.sh", need).CombinedOutput(); err != nil {
			_, _ = os.Stderr.Write(out) // the outcome says the rest
			return fmt.Errorf("the package %s cannot be installed", need)
		}
	}
	return nil
}

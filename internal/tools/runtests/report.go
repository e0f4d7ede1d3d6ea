package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/subpath"
	"github.com/steppe-project/steppe/internal/test/tier"
)

const (
	// cleanUpTime is how long interrupted tests get to remove their agents and machines.
	cleanUpTime = 30 * time.Second
	// slowSeconds is the time from which a test gets a line of its own.
	slowSeconds = 5
	// shownSkips is how many tests are named for each reason.
	shownSkips = 4
)

// logLine matches what a test has logged.
var logLine = lazy.Regexp(`(?m)^\s+\w+\.go:\d+: (.*)`)

// event is a line of go test -json.
type event struct {
	Action, Package, Test, Output, Key, Value string
	Elapsed                                   float64
}

// progress is what is known of a test that has not ended.
type progress struct {
	output strings.Builder
	// attributes has the keys of package tier.
	attributes []string
	// subtests and skipped count the subtests that have ended.
	subtests, skipped int
}

// report follows calls of go test. It prints a line for each package, and the output of each failure.
type report struct {
	out    io.Writer
	strict bool
	began  time.Time
	// packages is how many are expected, if that is known.
	packages int
	// verbose prints all output at once.
	verbose bool
	// observe, if set, gets each event after the report has noted it.
	observe func(event)

	mu            sync.Mutex
	ended, passed int
	failures      []string
	skips         map[string][]string // by reason
	// matched is false if -run has a misspelt subtest, although its parent passes then.
	matched bool
}

func newReport(out io.Writer, strict bool) *report {
	return &report{out: out, strict: strict, began: time.Now(), skips: map[string][]string{}}
}

// Write lets several commands print at once.
func (r *report) Write(text []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.out.Write(text)
}

func (r *report) fail(what string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.failures = append(r.failures, what)
}

func (r *report) goCommand(ctx context.Context, args []string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "go", args...)
	// The compiler, the linker and the simulator otherwise spend much of their time collecting garbage.
	cmd.Env = append(os.Environ(), "GOGC=800", "GOMEMLIMIT=2GiB", "GORACE=atexit_sleep_ms=0")
	cmd.Stderr = r
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGINT) }
	cmd.WaitDelay = cleanUpTime
	return cmd
}

// goTest leaves vet to make check.
func (r *report) goTest(ctx context.Context, args ...string) {
	if seed := os.Getenv("RAPID_SEED"); seed != "" && seed != "1" { // it is read too early for Go's cache to notice
		args = append([]string{"-count=1"}, args...)
	}
	cmd := r.goCommand(ctx, append([]string{"test", "-json", "-vet=off", "-timeout=30m"}, args...))
	events, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	reported := false
	if err == nil {
		reported = r.follow(events)
		err = cmd.Wait()
	}
	if err != nil && !reported && ctx.Err() == nil {
		r.fail(fmt.Sprint("go test: ", err))
	}
}

// follow reads events to their end, and reports whether one was a failure.
func (r *report) follow(events io.Reader) (failed bool) {
	running := map[test]*progress{}
	for decoder := json.NewDecoder(events); ; {
		var e event
		if err := decoder.Decode(&e); errors.Is(err, io.EOF) {
			for t := range running {
				if t.name == "" && t.dir != "" { // the compiler's events have no package
					r.fail(t.dir + " did not end")
				}
			}
			return failed
		} else if err != nil {
			r.fail(fmt.Sprint("the output of go test cannot be read: ", err))
			_, _ = io.Copy(r, events) // or go test would wait for its reader
			return true
		}
		failed = failed || e.Action == "fail"
		e = r.note(e, running)
		if r.observe != nil {
			r.observe(e)
		}
	}
}

// note returns the event, which it turns into a skip if a test has passed with nothing but skipped subtests.
func (r *report) note(e event, running map[test]*progress) event {
	r.mu.Lock()
	defer r.mu.Unlock()
	t := test{dir: strings.TrimPrefix(e.Package, module), name: e.Test}
	if running[t] == nil {
		running[t] = &progress{}
	}
	p := running[t]
	switch e.Action {
	case "build-output":
		fmt.Fprint(r.out, e.Output)
	case "output":
		if r.verbose {
			fmt.Fprint(r.out, e.Output)
		}
		if !strings.HasPrefix(e.Output, "=== ") {
			p.output.WriteString(e.Output)
		}
	case "attr":
		p.attributes = append(p.attributes, e.Key)
	case "pass", "fail", "skip":
		delete(running, t)
		switch {
		case e.Test == "":
			r.endPackage(e, t.dir, p, running)
		case e.Action == "pass" && p.skipped > 0 && p.skipped == p.subtests:
			e.Action = "skip" // the subtests are listed with their reasons
		default:
			r.endTest(e, t, p)
		}
		countSubtest(t, e.Action == "skip", running)
	}
	return e
}

// countSubtest tells all tests above one that it has ended.
func countSubtest(t test, skipped bool, running map[test]*progress) {
	for strings.Contains(t.name, "/") {
		t.name = t.name[:strings.LastIndex(t.name, "/")]
		if parent := running[t]; parent != nil {
			parent.subtests++
			if skipped {
				parent.skipped++
			}
		}
	}
}

func (r *report) endTest(e event, t test, p *progress) {
	switch {
	case e.Action == "fail":
		r.noteFailure(t.String(), p)
	case e.Action == "pass":
		r.passed++
		if e.Elapsed >= slowSeconds {
			r.say("    %s %.0fs", t, e.Elapsed)
		}
	case !slices.Contains(p.attributes, tier.OtherTierKey):
		reason := "no reason is given"
		if lines := logLine().FindAllStringSubmatch(p.output.String(), -1); len(lines) > 0 {
			reason = lines[len(lines)-1][1]
		}
		r.skips[reason] = append(r.skips[reason], t.String())
		if r.strict && !slices.Contains(p.attributes, tier.ExcusedKey) {
			r.failures = append(r.failures, fmt.Sprintf("%s was skipped: %s", t, reason))
		}
	}
}

func (r *report) endPackage(e event, dir string, p *progress, running map[test]*progress) {
	verdict, took := "ok", fmt.Sprintf("%.1fs", e.Elapsed)
	if e.Action == "fail" {
		verdict = "FAIL"
		// After a panic or a time-out, the cause is in the output of a test that has no end.
		for t, unfinished := range running {
			if t.dir == dir && unfinished.output.Len() > 0 {
				r.noteFailure(t.String()+" did not end", unfinished)
			}
		}
		r.noteFailure(dir, p)
	}
	if e.Action == "pass" && !strings.Contains(p.output.String(), "PASS\n") {
		verdict = "FAIL"
		r.noteFailure(dir+" has exited with 0 before the end of its tests", p)
	}
	if strings.Contains(p.output.String(), "[no tests to run]") {
		verdict = "none"
	} else {
		r.matched = true
	}
	if strings.Contains(p.output.String(), "(cached)") {
		took = "(cached)"
	}
	r.ended++
	r.say("%s  %s %s [%d/%d]", verdict, dir, took, r.ended, max(r.packages, r.ended))
}

func (r *report) noteFailure(what string, p *progress) {
	if !r.verbose {
		fmt.Fprint(r.out, p.output.String())
	}
	r.failures = append(r.failures, what)
}

// hasFailed reports whether a test or one of its subtests is among the failures.
func (r *report) hasFailed(t test) bool {
	return slices.ContainsFunc(r.failures, func(failure string) bool {
		name, _, _ := strings.Cut(failure, " ")
		return subpath.Within(name, t.String())
	})
}

func (r *report) say(format string, args ...any) {
	fmt.Fprintf(r.out, "%6s %s\n", time.Since(r.began).Round(time.Second), fmt.Sprintf(format, args...))
}

// summarize prints what was left out, and returns the failures. The logs of agents are long, so both must come last.
func (r *report) summarize() error {
	skipped := 0
	for _, reason := range slices.Sorted(maps.Keys(r.skips)) {
		tests := r.skips[reason]
		skipped += len(tests)
		names := strings.Join(seq.Abridge(tests, shownSkips), ", ")
		fmt.Fprintf(r.out, "left out (%s): %s\n", reason, names)
	}
	r.say("%d tests passed, and %d were left out", r.passed, skipped)
	if len(r.failures) > 0 {
		return errors.New("FAILED:\n  " + strings.Join(r.failures, "\n  "))
	}
	if r.passed == 0 || !r.matched {
		return errors.New("no test has run")
	}
	return nil
}

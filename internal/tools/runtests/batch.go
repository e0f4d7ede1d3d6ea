package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

const logDir = "bin/accept"

// batch is the long tests of one package. They share a call of go test, because two real clusters fit side by side.
type batch struct {
	results *results
	out     io.Writer
	// open has the tests without a result, and began the start of those that are running.
	open  testList
	began map[test]time.Time
}

// runBatch records each result as soon as it is known. A test's failure is no error.
func runBatch(ctx context.Context, r *results, tests testList, out io.Writer) error {
	if err := os.MkdirAll(logDir, 0o755); err != nil {
		return err
	}
	b := &batch{results: r, out: out, open: slices.Clone(tests)}
	// A panic ends the other tests of its process too, so those run again.
	for len(b.open) > 0 {
		before := len(b.open)
		if err := b.call(ctx); err != nil {
			return err
		}
		if len(b.open) < before {
			continue
		}
		// No test has ended, so the fault is with those that were running. If none was, the package does not start.
		for _, t := range slices.Clone(b.open) {
			if _, running := b.began[t]; running || len(b.began) == 0 {
				if err := b.end(t, result{}); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

func (b *batch) call(ctx context.Context) error {
	dir := b.open[0].dir
	b.began = map[test]time.Time{}
	b.say("%s: %d to run, with logs in %s", dir, len(b.open), logDir)
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	var printed strings.Builder
	r := newReport(&printed, true)
	r.observe = func(e event) {
		if ctx.Err() != nil {
			return // an interrupted test has not failed
		}
		if err := b.note(e, r); err != nil {
			stop(err)
		}
	}
	r.goTest(ctx, "-count=1", "-parallel=2", "-timeout=3h", b.open.runFlag(), "./"+dir)
	if ctx.Err() != nil {
		return fmt.Errorf("%w: make accept goes on from here", context.Cause(ctx))
	}
	if len(b.began) == 0 { // no log has the cause
		fmt.Fprint(b.out, &printed)
	}
	return nil
}

func (b *batch) note(e event, r *report) error {
	name, _, isSubtest := strings.Cut(e.Test, "/")
	i := slices.IndexFunc(b.open, func(t test) bool { return t.name == name })
	if i < 0 || isSubtest && e.Action != "output" {
		return nil
	}
	t := b.open[i]
	switch e.Action {
	case "run":
		b.began[t] = time.Now()
		return os.WriteFile(t.logFile(), nil, 0o644)
	case "pause":
		delete(b.began, t)
	case "cont":
		b.began[t] = time.Now()
	case "output":
		return appendTo(t.logFile(), e.Output)
	case "pass", "fail", "skip":
		return b.end(t, result{Passed: !r.hasFailed(t), Skipped: e.Action == "skip"})
	}
	return nil
}

func (b *batch) end(t test, outcome result) error {
	b.open = slices.DeleteFunc(b.open, func(other test) bool { return other == t })
	began, ran := b.began[t]
	if !ran {
		began = time.Now()
	}
	outcome.Began, outcome.Seconds = began.UTC().Truncate(time.Second), int(time.Since(began).Seconds())
	if err := b.results.record(t, outcome); err != nil {
		return err
	}
	b.say("    %s %ds: %s", t.name, outcome.Seconds, b.results.verdict(t))
	if !outcome.Passed && ran {
		b.say("    see %s", t.logFile())
	}
	return nil
}

func (b *batch) say(format string, args ...any) {
	fmt.Fprintln(b.out, time.Now().Format(time.TimeOnly), fmt.Sprintf(format, args...))
}

func (t test) logFile() string {
	return filepath.Join(logDir, strings.ReplaceAll(t.String(), "/", "-")+".log")
}

func appendTo(name, text string) error {
	file, err := os.OpenFile(name, os.O_WRONLY|os.O_APPEND, 0)
	if err != nil {
		return err
	}
	_, err = file.WriteString(text)
	return errors.Join(err, file.Close())
}

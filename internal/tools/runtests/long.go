package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
)

const (
	// acceptTime is how long make accept may take. The rotating tests get what the others leave.
	acceptTime = 150 * time.Minute
	// unknownTime is assumed for a test that has no pass to go by.
	unknownTime = 20 * time.Minute
	logDir      = "bin/accept"
)

// runLong runs the tests that match a pattern, or without one those that are due. Each result is stored at once, so the next
// run goes on where this one was interrupted.
func runLong(ctx context.Context, r *results, pattern string, out io.Writer) error {
	matches, err := regexp.Compile(pattern)
	if err != nil {
		return fmt.Errorf("RUN must be a regular expression: %w", err)
	}
	queue := r.due()
	if pattern != "" {
		queue = seq.Select(r.tests, func(t test) bool { return matches.MatchString(t.String()) })
		if len(queue) == 0 {
			return fmt.Errorf("no long test matches %q: make suites lists them", pattern)
		}
	}
	deadline := time.Now().Add(acceptTime)
	var demanded testList
	for i, t := range queue {
		mayWait := pattern == "" && t.tier == rotating && r.verdict(t) != failed
		if mayWait && i > 0 && r.expectedTime(t) > time.Until(deadline) {
			continue
		}
		demanded = append(demanded, t)
		if err := runOne(ctx, r, t, out); err != nil {
			return err
		}
	}
	r.print(out)
	return r.demand(demanded)
}

// due returns the tests without a pass on these sources. The rotating ones come last: first those that failed, then the oldest.
func (r *results) due() testList {
	open := testList(seq.Select(r.tests, func(t test) bool { return r.verdict(t) != passedNow }))
	turns := open.inTiers(rotating)
	slices.SortStableFunc(turns, func(a, b test) int { return r.last[a.String()].Began.Compare(r.last[b.String()].Began) })
	hasFailed := func(t test) bool { return r.verdict(t) == failed }
	failures := seq.Select(turns, hasFailed)
	return slices.Concat(open.inTiers(accept), failures, slices.DeleteFunc(turns, hasFailed))
}

func (r *results) expectedTime(t test) time.Duration {
	if last := r.last[t.String()]; last.Passed {
		return time.Duration(last.Seconds) * time.Second
	}
	return unknownTime
}

// runOne runs a test and records its result. The test's failure is no error.
func runOne(ctx context.Context, r *results, t test, out io.Writer) error {
	if err := os.MkdirAll(logDir, 0o755); err != nil {
		return err
	}
	log, err := os.Create(filepath.Join(logDir, strings.ReplaceAll(t.String(), "/", "-")+".log"))
	if err != nil {
		return err
	}
	defer log.Close()
	fmt.Fprintf(out, "%s %s, with its log in %s\n", time.Now().Format(time.TimeOnly), t.name, log.Name())
	report := newReport(log, true)
	report.verbose = true
	report.goTest(ctx, "-count=1", "-parallel=2", "-timeout=3h", testList{t}.runFlag(), "./"+t.dir)
	if ctx.Err() != nil {
		return fmt.Errorf("%s was interrupted: make accept goes on with it", t)
	}
	failure := report.summarize()
	if failure != nil {
		fmt.Fprintln(out, failure)
	}
	return r.record(t, report.began, failure == nil)
}

package main

import (
	"context"
	"fmt"
	"io"
	"regexp"
	"slices"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
)

const (
	// acceptTime is how long make accept may take. The rotating tests get what the others leave.
	acceptTime = 150 * time.Minute
	// unknownTime is assumed for a test that has no pass to go by.
	unknownTime = 20 * time.Minute
)

// runLong runs the tests that match a pattern, or without one those that are due. Each result is stored at once, so the next
// run goes on where this one was interrupted.
func runLong(ctx context.Context, r *results, pattern string, out io.Writer) error {
	matches, err := regexp.Compile(pattern)
	if err != nil {
		return fmt.Errorf("RUN must be a regular expression: %w", err)
	}
	demanded, turns := r.due().inTiers(accept), r.due().inTiers(rotating)
	if pattern != "" {
		demanded, turns = seq.Select(r.tests, func(t test) bool { return matches.MatchString(t.String()) }), nil
		if len(demanded) == 0 {
			return fmt.Errorf("no long test matches %q: make suites lists them", pattern)
		}
	}
	deadline := time.Now().Add(acceptTime)
	for _, dir := range demanded.directories() {
		if err := runBatch(ctx, r, demanded.inDirectory(dir), out); err != nil {
			return err
		}
	}
	for _, t := range turns {
		mayWait := len(demanded) > 0 && r.verdict(t) != failed
		if mayWait && r.expectedTime(t) > time.Until(deadline) {
			continue
		}
		demanded = append(demanded, t)
		if err := runBatch(ctx, r, testList{t}, out); err != nil {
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

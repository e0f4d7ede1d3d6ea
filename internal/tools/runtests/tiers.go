package main

import (
	"context"
	"fmt"
	"regexp"
	"runtime"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"
)

// harnesses are the packages whose tests start other programs. Go's cache does not know those, so it must not keep the results.
// The number says how many tests run at once: more would end no sooner, and would starve one another.
var harnesses = map[string]int{
	"internal/test/chaos":    5,
	"internal/test/e2e":      4,
	"internal/test/faults":   4,
	"internal/test/fixtures": 4,
	"internal/test/suites":   1,
}

// rules are the packages that judge the source. make check runs them.
var rules = []string{"internal/tools/deptest", "internal/tools/tidy"}

// packagesAtOnce exceeds the number of processors, because tests also wait.
func packagesAtOnce() int { return runtime.NumCPU() + 2 }

// runQuick passes no -run, so that the declared tests skip themselves, and Go's cache keeps each package's result.
func runQuick(ctx context.Context, r *report, tests testList) {
	dirs := slices.DeleteFunc(tests.inTiers(quick).directories(), func(dir string) bool { return slices.Contains(rules, dir) })
	r.packages = len(dirs)
	cached, uncached := []string{fmt.Sprint("-p=", packagesAtOnce())}, []string{"-count=1"}
	for _, dir := range dirs {
		if harnesses[dir] > 0 {
			uncached = append(uncached, "./"+dir)
		} else {
			cached = append(cached, "./"+dir)
		}
	}
	for _, args := range [][]string{cached, uncached} {
		if len(args) > 1 {
			r.goTest(ctx, args...)
		}
	}
}

// runNamed calls go test once for each package, because a name may mean a test of another tier in the next package.
// The harnesses come last, each with the machine to itself.
func runNamed(ctx context.Context, r *report, tests testList, flags ...string) {
	dirs := tests.directories()
	r.packages = len(dirs)
	if !r.compile(ctx, dirs, flags) {
		return
	}
	runPackage := func(dir string, more ...string) {
		r.goTest(ctx, slices.Concat(flags, more, []string{tests.inDirectory(dir).runFlag(), "./" + dir})...)
	}
	var running errgroup.Group
	running.SetLimit(packagesAtOnce())
	for _, dir := range dirs {
		if harnesses[dir] == 0 {
			running.Go(func() error {
				runPackage(dir)
				return nil
			})
		}
	}
	_ = running.Wait() // the report has the failures
	for _, dir := range dirs {
		if parallel := harnesses[dir]; parallel > 0 {
			runPackage(dir, "-count=1", fmt.Sprint("-parallel=", parallel))
		}
	}
}

// runAsGiven passes its arguments to go test. Unlike go test, it fails if one of the names in -run=A|B/c selects nothing.
func runAsGiven(ctx context.Context, r *report, args []string) {
	var unmatched []string
	for _, arg := range args {
		printsFigures := strings.HasPrefix(arg, "-cover") || strings.HasPrefix(arg, "-bench")
		r.verbose = r.verbose || arg == "-v" || printsFigures
		if pattern, ok := strings.CutPrefix(arg, "-run="); ok && !strings.ContainsAny(pattern, `([\`) {
			unmatched = strings.Split(strings.ReplaceAll(pattern, " ", "_"), "|")
		}
	}
	r.observe = func(e event) {
		unmatched = slices.DeleteFunc(unmatched, func(pattern string) bool { return selects(pattern, e.Test) })
	}
	r.goTest(ctx, args...)
	for _, pattern := range unmatched {
		r.fail("no test that ran matches " + pattern)
	}
}

// selects compares level by level, as go test does.
func selects(pattern, name string) bool {
	patterns, names := strings.Split(strings.TrimSuffix(pattern, "/"), "/"), strings.Split(name, "/")
	return len(names) >= len(patterns) && slices.EqualFunc(patterns, names[:len(patterns)], func(pattern, name string) bool {
		matches, _ := regexp.MatchString(pattern, name) // go test reports a bad pattern
		return matches
	})
}

// compile fills Go's cache, or the calls of go test that run side by side would each compile what they share.
func (r *report) compile(ctx context.Context, dirs, flags []string) bool {
	args := append([]string{"list", "-export", "-test"}, flags...)
	for _, dir := range dirs {
		args = append(args, "./"+dir)
	}
	err := r.goCommand(ctx, args).Run()
	if err != nil {
		r.fail("the tests do not compile")
	}
	return err == nil
}

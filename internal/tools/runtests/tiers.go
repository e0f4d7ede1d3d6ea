package main

import (
	"context"
	"fmt"
	"runtime"
	"slices"

	"golang.org/x/sync/errgroup"
)

// harnesses are the packages whose tests start other programs. Go's cache does not know those, so it must not keep the results.
// The number says how many tests run at once: more would end no sooner, and would starve one another.
var harnesses = map[string]int{
	"internal/test/chaos":  5,
	"internal/test/e2e":    4,
	"internal/test/faults": 4,
	"internal/test/suites": 1,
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

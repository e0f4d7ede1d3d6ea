package verdict

import (
	"time"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/standing"
	"github.com/steppe-project/steppe/model/verdict/exits"
)

// A task is in a crash loop once it has failed LoopFailures times within LoopWindow. The loop is over when it has run for LoopCalm.
const (
	LoopFailures = 3
	LoopWindow   = 10 * time.Minute
	LoopCalm     = 5 * time.Minute
)

// Tolerance says which failures are too many. The manual's table of what counts as a crash has the same three.
type Tolerance uint8

const (
	// SameVersion is for code that has run before, and starts again. Its first crash is too many, and so is a crash loop.
	SameVersion Tolerance = iota
	// NewVersion is for code that has never run. Its first failure is too many.
	NewVersion
	// RunningApp is for code that serves. A crash loop is too many.
	RunningApp
)

// Failure is a failure of one task of an instance.
type Failure struct {
	exits.Exit
	Alloc *model.Allocation
	Task  string
}

// IsCrash is false for a task that was ended from outside, and for a worker that ends itself after some work.
func (f Failure) IsCrash() bool {
	return f.Kind == exits.Crashed || f.Kind == exits.Quit && groupOf(f.Alloc).HasRoutes()
}

// Cause describes the failure. It ends with the task's last lines, if there are any.
func (f Failure) Cause() string {
	if len(f.Alloc.TaskStates) > 1 {
		return standing.InTask(f.Task, standing.OfExit(f.Exit))
	}
	return standing.OfExit(f.Exit)
}

// Failures lists those of some instances after one time, and up to another.
func Failures(allocs []*model.Allocation, since, until int64) (list []Failure) {
	for _, a := range allocs {
		for _, task := range seq.SortedKeys(a.TaskStates) {
			for e := range exits.Of(a.TaskStates[task]) {
				if e.IsFailure() && since < e.Time && e.Time <= until {
					list = append(list, Failure{e, a, task})
				}
			}
		}
	}
	return list
}

// Exceeded returns the failure that is one too many, or nil.
func (t Tolerance) Exceeded(failures []Failure) *Failure {
	type task struct{ instance, name string }
	counts := map[task]int{}
	for i, f := range failures {
		key := task{f.Alloc.Name, f.Task}
		counts[key]++
		switch {
		case counts[key] >= LoopFailures, t == NewVersion && f.Kind != exits.Lost, t == SameVersion && f.IsCrash():
			return &failures[i]
		}
	}
	return nil
}

// ExceededWhileWatched is RunningApp.Exceeded for the minute after a release, when the earlier one can still come back. Crashes of
// half of the instances are then too many as well: to wait for a lone instance to crash again would only keep the site down.
func ExceededWhileWatched(failures []Failure, instances int) *Failure {
	if crashes := seq.Select(failures, Failure.IsCrash); len(crashes) > 0 && 2*len(crashes) >= instances {
		return &crashes[0]
	}
	return RunningApp.Exceeded(failures)
}

// Loops reports whether a task is in a crash loop.
func Loops(task *model.TaskState, now time.Time) bool {
	failures := func(within time.Duration) int { return exits.FailuresSince(task, now.Add(-within).UnixNano()) }
	return failures(LoopWindow) >= LoopFailures && failures(LoopCalm) > 0
}

// Package restart has the request that restarts the instances of a job or an app, and its answer.
package restart

import (
	"cmp"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/operation"
)

// MaxBatch bounds the instances that restart at one time, because the operation's record names each.
const MaxBatch = 1000

// Request says which instances restart, and how. The zero value restarts all of them, one at a time. Where two may run, each gets a
// successor before it stops. The others restart in place.
type Request struct {
	// Groups, Tasks and Allocations, where set, select among the instances and their tasks.
	Groups, Tasks, Allocations []string
	// AllTasks also restarts the tasks that have ended. Like Tasks, it implies InPlace.
	AllTasks bool
	// InPlace keeps every allocation, and Reschedule replaces every one.
	InPlace, Reschedule bool
	// NoShutdownDelay needs Reschedule.
	NoShutdownDelay bool
	// BatchSize is a number of instances, or a share such as "25%". BatchWait is the pause between two batches.
	BatchSize string
	BatchWait time.Duration
	// DryRun only returns the plan.
	DryRun bool
}

// Plan is what a restart is about to do.
type Plan struct {
	// Allocations are the IDs of the instances that restart, in their order.
	Allocations []string
	// Absent describes the selected instances that are left out, because they do not run.
	Absent []string `json:",omitempty"`
	// Warnings say what the restart interrupts.
	Warnings []string `json:",omitempty"`
	// Operation is nil in a dry run.
	Operation *operation.Operation `json:",omitempty"`
}

// KeepsAllocations reports whether every instance restarts in place.
func (r *Request) KeepsAllocations() bool { return r.InPlace || r.AllTasks || len(r.Tasks) > 0 }

// Batch returns how many of n instances restart at one time, or 0 if BatchSize is invalid. It may exceed MaxBatch.
func (r *Request) Batch(n int) int {
	text, percent := strings.CutSuffix(cmp.Or(r.BatchSize, "1"), "%")
	size, err := strconv.Atoi(text)
	exceedsAll := percent && size > 100
	switch {
	case err != nil || size < 1 || exceedsAll:
		return 0
	case percent:
		return (n*size + 99) / 100
	}
	return min(size, n)
}

// Validate refuses options that exclude each other.
func (r *Request) Validate() error {
	switch {
	case r.BatchWait < 0:
		return model.Errorf(model.CodeInvalid, "-batch-wait %v is negative", r.BatchWait)
	case r.Batch(1) == 0:
		return model.Errorf(model.CodeInvalid, "-batch-size %.40q is neither a number from 1 on nor a share such as 25%%", r.BatchSize)
	case len(r.Tasks) > 0 && (r.AllTasks || r.Reschedule):
		return model.Errorf(model.CodeInvalid, "-task excludes -all-tasks and -reschedule")
	case r.InPlace && r.Reschedule:
		return model.Errorf(model.CodeInvalid, "-in-place excludes -reschedule")
	case r.NoShutdownDelay && !r.Reschedule:
		return model.Errorf(model.CodeInvalid, "-no-shutdown-delay needs -reschedule: a restart in place always waits for shutdown_delay")
	}
	return nil
}

// Package exits is the one judge of task events. It says how each run of a task has ended.
//
// It is apart from package verdict because package standing, which that imports, needs it too.
//
// Example:
//
//	for e := range exits.Of(task) {
//		if e.IsFailure() {
//			fmt.Println(e.Cause()) // exit code 1, stderr: no such table
//		}
//	}
package exits

import (
	"cmp"
	"iter"
	"slices"
	"syscall"

	"github.com/steppe-project/steppe/internal/errtext"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// Kind is the way in which a run has ended. The zero value stands for no exit.
type Kind uint8

// The kinds. Those up to Lost are failures.
const (
	Crashed   Kind = iota + 1 // an error, a lack of memory, a start that failed, or a restart for a failing check
	Quit                      // exit code 0, of a task that should keep running
	Killed                    // SIGTERM or SIGKILL, from somebody other than its node
	Lost                      // its driver no longer has it
	Rebooted                  // it went down with its machine
	Requested                 // a user or the servers have asked it to stop or to restart
	Repeated                  // exit code 0, of a task that runs again after a pause
	Finished                  // exit code 0, of a task that ends by design
)

// Exit is the end of one run.
type Exit struct {
	Kind Kind
	// TaskEvent records it. Its time is by the node's clock.
	*model.TaskEvent
	// Began is the time of the run's start, or 0 if the events no longer have that.
	Began int64
}

// IsFailure reports whether the run has ended although it should not have, other than with its machine.
func (e Exit) IsFailure() bool { return e.Kind >= Crashed && e.Kind <= Lost }

// IsUnwanted is IsFailure, but also true for a run that a reboot has ended.
func (e Exit) IsUnwanted() bool { return e.IsFailure() || e.Kind == Rebooted }

// IsOutOfMemory reports whether the kernel has ended the run for lack of memory.
func (e Exit) IsOutOfMemory() bool { return e.Kind == Crashed && e.Details["oom_killed"] == "true" }

// Of yields the exits in the events of a task, which may be nil, the oldest first. A restart is an exit as soon as it is asked for,
// even of a task that is only waiting for its next attempt.
func Of(task *model.TaskState) iter.Seq[Exit] {
	return func(yield func(Exit) bool) {
		if task == nil || slices.Contains(task.Events, nil) {
			return
		}
		began, isTold := int64(0), false // isTold says that the present run has its exit already
		for i, e := range task.Events {
			var kind Kind
			switch e.Type {
			case model.EventStarted:
				began, isTold = e.Time, false
			case model.EventRestartSignal:
				kind, isTold = ofRestartSignal(e), true
			case model.EventKilling:
				if !isTold {
					kind, isTold = Requested, true
				}
			case model.EventDriverFailure, model.EventSetupFailure, model.EventFailedValidation:
				kind = Crashed
			case model.EventTerminated:
				mayHaveBeenTold := i == 0 && isFull(task) // the request may have been dropped
				if !isTold && !mayHaveBeenTold {
					kind = ofTermination(e, task.Events[i+1:])
				}
			}
			if kind != 0 && !yield(Exit{kind, e, began}) {
				return
			}
		}
	}
}

func isFull(task *model.TaskState) bool { return len(task.Events) >= model.MaxTaskEvents }

func ofRestartSignal(e *model.TaskEvent) Kind {
	if e.RestartReason != "" { // it names the failing check
		return Crashed
	}
	return Requested
}

// ofTermination judges an end that nobody has asked for. What the node does next shows what exit code 0 has meant.
func ofTermination(e *model.TaskEvent, later []*model.TaskEvent) Kind {
	signal := syscall.Signal(e.Signal)
	if signal == 0 {
		signal = syscall.Signal(e.ExitCode - 128) // as a shell reports it
	}
	isRetried := len(later) > 0 && slices.Contains([]string{model.EventRestarting, model.EventNotRestarting}, later[0].Type)
	switch {
	case e.Details["oom_killed"] == "true":
		return Crashed
	case errtext.MachineBooted.InText(e.Message):
		return Rebooted
	case signal == syscall.SIGKILL || signal == syscall.SIGTERM:
		return Killed
	case e.ExitCode < 0 && e.Signal == 0:
		return Lost
	case e.ExitCode != 0 || e.Signal != 0:
		return Crashed
	case !isRetried:
		return Finished
	case later[0].Repeats():
		return Repeated
	}
	return Quit
}

// Last returns a task's newest exit. Its Kind is zero if there is none.
func Last(task *model.TaskState) (last Exit) {
	for last = range Of(task) {
	}
	return last
}

// WasStopped reports whether a task's node has ended it for good.
func WasStopped(task *model.TaskState) bool {
	return slices.ContainsFunc(task.Events, func(e *model.TaskEvent) bool { return e.Type == model.EventKilled })
}

// FailuresSince counts a task's failures after a time.
func FailuresSince(task *model.TaskState, since int64) (count int) {
	onlyFails := true
	for e := range Of(task) {
		onlyFails = onlyFails && e.IsFailure()
		if e.IsFailure() && e.Time > since {
			count++
		}
	}
	// A task keeps only a few events, and downloads or hooks add some on each start, so a recent failure may have been dropped.
	mayHaveDropped := count > 0 && isFull(task) && task.Events[0].Time > since
	if mayHaveDropped && onlyFails && task.Restarts > uint64(count) {
		count++
	}
	return count
}

// DetailOOMKills is the key of an event's detail that counts the processes which a run of a task has lost for lack of memory,
// and outlived.
const DetailOOMKills = "oom_kills"

// LostProcesses returns the events of a task that have DetailOOMKills.
func LostProcesses(task *model.TaskState) []*model.TaskEvent {
	return seq.Select(task.Events, func(e *model.TaskEvent) bool { return e != nil && e.Details[DetailOOMKills] != "" })
}

// Newest returns the last event of a task, which may be nil, or an empty event.
func Newest(task *model.TaskState) *model.TaskEvent {
	if task == nil || len(task.Events) == 0 {
		return &model.TaskEvent{}
	}
	return cmp.Or(task.Events[len(task.Events)-1], &model.TaskEvent{})
}

// Has reports whether an earlier state of a task, which may be nil, had an event already.
func Has(earlier *model.TaskState, e *model.TaskEvent) bool {
	isSame := func(other *model.TaskEvent) bool { return other != nil && other.Time == e.Time && other.Type == e.Type }
	return earlier != nil && slices.ContainsFunc(earlier.Events, isSame)
}

// Counts says how often some tasks of an instance had been restarted at one moment.
type Counts map[string]uint64

// Count returns the Counts of some tasks.
func Count(a *model.Allocation, tasks []string) Counts {
	counts := Counts{}
	for _, task := range tasks {
		counts[task] = cmp.Or(a.TaskStates[task], &model.TaskState{}).Restarts
	}
	return counts
}

// Restarted returns how many of the counted tasks have been restarted since.
func (c Counts) Restarted(a *model.Allocation) (tasks int) {
	for task, before := range c {
		if state := a.TaskStates[task]; state != nil && state.Restarts > before {
			tasks++
		}
	}
	return tasks
}

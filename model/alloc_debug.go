package model

import (
	"slices"

	"github.com/steppe-project/steppe/internal/seq"
)

// MaxDebugTasks limits the debug tasks of an allocation, including those that have ended.
const MaxDebugTasks = 16

// DebugTask is a container that was added to a running allocation, to look into it. It shares the allocation's network,
// runs once, and has no effect on the allocation's status or health.
type DebugTask struct {
	Task *Task
	// Source is the JSON of the Kubernetes ephemeral container from which Task was made.
	Source []byte
	// State is nil until the node has reported.
	State *TaskState `msg:",omitempty" json:",omitempty"`
}

// DebugTask returns the debug task of that name, or nil.
func (a *Allocation) DebugTask(name string) *DebugTask {
	return seq.Find(slices.Values(a.Debug), func(d *DebugTask) bool { return d.Task.Name == name })
}

// DebugAfterReport returns the allocation's debug tasks with the states that its node has reported.
func (a *Allocation) DebugAfterReport(states map[string]*TaskState) []*DebugTask {
	out := slices.Clone(a.Debug)
	for i, d := range out {
		if state := states[d.Task.Name]; state != nil {
			out[i] = &DebugTask{Task: d.Task, Source: d.Source, State: state}
		}
	}
	return out
}

// CheckDebugTasks says why these tasks cannot be added to the allocation.
func (a *Allocation) CheckDebugTasks(added []*DebugTask) error {
	g := a.Job.Group(a.TaskGroup)
	if a.Terminal() || g == nil {
		return Errorf(CodeInvalid, "allocation %s has ended or is stopping", a.ID)
	}
	if len(a.Debug)+len(added) > MaxDebugTasks {
		return Errorf(CodeInvalid, "an instance takes at most %d debug containers in its life: exec into one that runs, or replace the instance", MaxDebugTasks)
	}
	taken := map[string]bool{}
	for _, t := range g.Tasks {
		taken[t.Name] = true
	}
	for _, d := range slices.Concat(a.Debug, added) {
		if d == nil || d.Task == nil {
			return Errorf(CodeInvalid, "a debug task is empty")
		}
		if taken[d.Task.Name] {
			return Errorf(CodeInvalid, "the instance has a container %q already: choose another name", shorten(d.Task.Name))
		}
		taken[d.Task.Name] = true
	}
	return nil
}

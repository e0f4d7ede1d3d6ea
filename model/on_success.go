package model

import "slices"

// Values of TaskGroup.OnSuccess, which says what follows when a main task of a service or system job exits with code 0.
// Without one, the task restarts as after a failure.
const (
	// SuccessCompletes ends the instance. It runs again with the job's next version.
	SuccessCompletes = "complete"
	// SuccessFails fails the instance without a restart.
	SuccessFails = "fail"
	// SuccessRepeats starts the task again after its restart policy's delay. The instance counts as working meanwhile.
	SuccessRepeats = "repeat"
)

// ReasonRepeats is the RestartReason of the event that announces such a start.
const ReasonRepeats = "It has succeeded, and repeats"

// Repeats reports whether the event announces a start that follows a success.
func (e *TaskEvent) Repeats() bool {
	return e.Type == EventRestarting && e.RestartReason == ReasonRepeats
}

// Rests reports whether a task has succeeded, and waits to be repeated.
func (s *TaskState) Rests() bool {
	if s.State != TaskPending {
		return false
	}
	for _, e := range slices.Backward(s.Events) {
		if e.Type == EventRestarting || e.Type == EventTerminated {
			return e.Repeats()
		}
	}
	return false
}

// RunsToCompletion reports whether the job's instances are meant to end.
func (j *Job) RunsToCompletion() bool { return j.Type == JobTypeBatch || j.Type == JobTypeSysbatch }

// AwaitsEnd reports whether an instance is healthy only once a task of it has succeeded, although its main tasks run meanwhile. A Compose
// service on another's network has the same lifecycle block, and may keep running.
func (j *Job) AwaitsEnd(t *Task) bool {
	return t.Lifecycle != nil && t.Lifecycle.Hook == HookPoststart && !t.Lifecycle.Sidecar && j.Meta[MetaSearch] == ""
}

// CompletedBy reports whether the tasks of an instance have ended as SuccessCompletes allows. g may be nil.
func (g *TaskGroup) CompletedBy(states map[string]*TaskState) bool {
	return g != nil && g.OnSuccess == SuccessCompletes && slices.ContainsFunc(g.Tasks, func(t *Task) bool {
		return t.Lifecycle == nil && states[t.Name].endedByItself()
	})
}

// Completed reports whether an instance of a service job has done its work, and needs no replacement.
func (a *Allocation) Completed() bool {
	return a.ClientStatus == ClientComplete && !a.ServerTerminal() && a.Job != nil && a.Job.Group(a.TaskGroup).CompletedBy(a.TaskStates)
}

// endedByItself reports whether a task, which may be nil, has succeeded without being told to stop.
func (s *TaskState) endedByItself() bool {
	if s == nil || s.State != TaskDead || s.Failed {
		return false
	}
	for _, e := range slices.Backward(s.Events) {
		switch e.Type {
		case EventKilled, EventRestarting:
			return false
		case EventTerminated:
			return e.ExitCode == 0 && e.Signal == 0
		}
	}
	return false
}

func (v *validator) onSuccess(p Path, g *TaskGroup) {
	if g.OnSuccess == "" {
		return
	}
	v.oneOf(p, g.OnSuccess, SuccessCompletes, SuccessFails, SuccessRepeats)
	plainService := v.job.Type == JobTypeService && g.Stateful == nil && g.Gang == nil
	switch {
	case v.job.Type == JobTypeBatch || v.job.Type == JobTypeSysbatch:
		v.add(p, "delete it", "the tasks of a %s job always end with exit code 0", v.job.Type)
	case g.OnSuccess == SuccessCompletes && !plainService:
		v.add(p, "use a batch or sysbatch job", "the instances of a system job, a stateful group or a gang cannot complete")
	}
}

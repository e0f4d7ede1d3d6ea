package standing

import (
	"fmt"
	"iter"
	"slices"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// Notices are lasting problems of a running task, which its node reports as the details of events under these keys. An empty
// value withdraws one, and so does the task's next start.
const (
	// CannotStop is why the task's driver does not stop it.
	CannotStop = "cannot_stop"
	// CannotStart is why a rule that is newer than the task would keep it from starting again.
	CannotStart = "cannot_start"
	// Unmapped says that the task is older than the rule user_namespaces.
	Unmapped = "unmapped"
	// Unenforced says which of the task's limits do not hold, and why.
	Unenforced = "unenforced"
	// SettingsRejected says with which settings the server of a database could not start.
	SettingsRejected = "settings_rejected"
	// DiskHold is why the node keeps the task stopped. Unlike the others, it is about a task that does not run.
	DiskHold = "disk_hold"
)

// Notice returns the notice of a kind that a task's events hold, or "".
func Notice(events []*model.TaskEvent, kind string) string {
	for _, e := range slices.Backward(events) {
		if text, found := e.Details[kind]; found || e.Type == model.EventStarted {
			return text
		}
	}
	return ""
}

// AllocNotice returns the first notice of a kind among an allocation's running tasks, after the name of the task, or "".
func AllocNotice(a *model.AllocListStub, kind string) string {
	for _, name := range seq.SortedKeys(a.TaskStates) {
		if st := a.TaskStates[name]; st != nil && st.State == model.TaskRunning && Notice(st.Events, kind) != "" {
			return fmt.Sprintf("task %q %s", name, Notice(st.Events, kind))
		}
	}
	return ""
}

// Notices returns a warning for each kind of notice that the instances of a job have.
func Notices(allocs []*model.AllocListStub) (warnings []string) {
	for _, kind := range []string{CannotStop, CannotStart, Unmapped, Unenforced, SettingsRejected} {
		list := seq.Select(allocs, func(a *model.AllocListStub) bool { return Live(a) && AllocNotice(a, kind) != "" })
		if len(list) == 0 {
			continue
		}
		where := list[0].Name
		if len(list) > 1 {
			where += fmt.Sprintf(" and %d more", len(list)-1)
		}
		warnings = append(warnings, fmt.Sprintf("in %s, %s", where, AllocNotice(list[0], kind)))
	}
	return warnings
}

// RejectedSettings returns the notice SettingsRejected of a database's instances, or "".
func RejectedSettings(allocs iter.Seq[*model.Allocation]) string {
	for a := range allocs {
		if text := AllocNotice(Stub(a), SettingsRejected); text != "" && !a.Terminal() {
			return "on node " + a.NodeName + ", " + text
		}
	}
	return ""
}

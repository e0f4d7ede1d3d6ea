package watch

import (
	"github.com/steppe-project/steppe/agent/client/alloc"
	"github.com/steppe-project/steppe/agent/client/task"
)

// Own reports whether a node has a reason of its own to kill a task that the servers want running, because of its
// group's policy or the state of the group's other tasks.
func Own(core *alloc.Core, i int) bool {
	t, s := core.Task(i)
	if s.Fenced || s.Overran {
		return true // the group's policy lets the node stop the task
	}
	for j := range core.Tasks() {
		t, s := core.Task(j)
		if j != i && (s.Phase == task.Dead && s.Failed || t.Leader && s.Phase == task.Dead) {
			return true // the job's own rules make the node stop the task
		}
	}
	return t.Lifecycle != nil && t.Lifecycle.Sidecar // a sidecar is stopped once the main tasks have ended
}

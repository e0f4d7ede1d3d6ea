package alloc

import (
	"slices"

	"github.com/steppe-project/steppe/agent/client/task"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

// dismissed reports whether a task was stopped by the servers, or because the agent is leaving.
func (c *Core) dismissed() bool {
	return slices.ContainsFunc(c.tasks, func(t *coreTask) bool { return t.status.Dismissed })
}

// clientStatus derives an allocation's status from those of its tasks. Once a task has started, the allocation
// counts as running until all have ended, even between restarts.
func clientStatus(members []taskSummary) (status, description string) {
	dead := true
	failed := false
	started := false
	fenced := false
	lost := false
	for _, m := range members {
		dead = dead && m.status.Phase == task.Dead
		failed = failed || m.status.Phase == task.Dead && (m.status.Failed || m.status.Overran)
		started = started || m.status.Started
		fenced = fenced || m.status.Fenced
		lost = lost || m.status.Lost
	}
	switch {
	case dead && lost:
		return model.ClientLost, apps.CutOff
	case dead && failed:
		return model.ClientFailed, "Failed tasks"
	case dead && fenced: // stopped by stop_on_client_after, so neither failed nor complete
		return model.ClientLost, "Stopped by its node, which had no contact with the servers"
	case dead:
		return model.ClientComplete, "All tasks have completed"
	case started:
		return model.ClientRunning, "Tasks are running"
	}
	return model.ClientPending, "No tasks have started"
}

package alloc

import "github.com/steppe-project/steppe/agent/client/task"

// restartTurn orders a restart of several tasks. They stop in the usual order (leader, other tasks, sidecars) and
// start in the usual order (prestart, main, poststart). It returns stayUp if t must wait before stopping, and
// stayDown if t must wait before starting again.
func (c *Core) restartTurn(t *coreTask) (stayUp, stayDown bool) {
	if !t.restarting() {
		return false, false
	}
	stayDown = t.awaits
	for _, other := range c.tasks {
		s := other.status
		if other != t && other.restarting() && s.Up() {
			stayUp = stayUp || other.stopRank() < t.stopRank()
			stayDown = stayDown || other.role != t.role || t.task.Leader
		}
		if other.role.startRank() < t.role.startRank() || t.inTurn() && other.index < t.index && other.role.startRank() == 0 {
			isStarting := other.restarting() || s.Phase == task.Starting || s.Up() && s.Warming
			hasWorkLeft := other.role == rolePrestart && t.role != rolePoststop && !s.Succeeded()
			stayDown = stayDown || isStarting || hasWorkLeft
		}
	}
	return stayUp, stayDown
}

// restarting reports whether a restart was asked for and the new start has not begun.
func (t *coreTask) restarting() bool {
	return !t.status.StopSeen && (t.status.Restarting || t.nonce > t.status.RestartSeen)
}

func (t *coreTask) stopRank() int {
	switch {
	case t.task.Leader:
		return 0
	case t.role.sidecar():
		return 2
	}
	return 1
}

func (r role) startRank() int {
	switch r {
	case rolePrestart, rolePrestartSidecar:
		return 0
	case roleMain:
		return 1
	}
	return 2
}

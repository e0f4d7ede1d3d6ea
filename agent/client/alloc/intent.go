package alloc

import "github.com/steppe-project/steppe/agent/client/task"

// taskSummary is the state of a task that the function intents needs to decide whether to start or stop it.
type taskSummary struct {
	name       string
	role       role
	leader     bool
	inTurn     bool // it waits for the tasks of its stage that precede it in the job file
	awaits     bool // its first start, and a restart on request, wait for the checks of other tasks
	failsAlone bool
	status     task.Status
}

// cause is the reason for stopping a task.
type cause uint8

const (
	causeNone cause = iota
	causeServer
	causeSibling // another task has failed and will not be restarted
	causeLeader  // the group's leader task has ended
	causeMain    // all main tasks have ended
	causeNever   // a poststop task of a group that never started
	causeLease   // stop_on_client_after has passed without contact to the servers
	causeOverran // max_run_duration has passed
)

// intent is what a task should do.
type intent struct {
	start   bool
	stop    cause
	sibling string // the task that failed, for causeSibling
}

// intents decides from the statuses of all tasks of a group what each should do.
//
//	prestart ─(all succeeded, sidecars up)─▶ main ─(all up)─▶ poststart
//	main, all ended ─▶ sidecars stop;  all others ended ─▶ poststop
//
// When the group has to stop, because the servers say so or a task has failed permanently, its leader task is stopped
// first. Once that has ended the others are stopped, sidecars after the main tasks. If hard is true, all tasks stop
// at once and poststop tasks are skipped.
func intents(members []taskSummary, stop, hard bool) []intent {
	v := summarize(members)
	out := make([]intent, len(members))
	for i, m := range members {
		w := &out[i]
		switch {
		case hard:
			w.stop = causeServer
		case m.role == rolePoststop:
			v.poststop(w)
		default:
			v.decideStop(w, m, stop)
			isHeld := m.awaits && !m.status.Started
			w.start = w.stop == causeNone && v.mayStart(m.role) && !isHeld
			if w.start && m.inTurn {
				earlier := summarize(members[:i])
				w.start = earlier.prestartDone && (m.role != roleMain || earlier.mainsWarm)
			}
		}
	}
	return out
}

// groupSummary sums up the statuses of a group's tasks.
type groupSummary struct {
	prestartDone  bool // prestart tasks succeeded, prestart sidecars have started
	mainsStarted  bool
	mainsWarm     bool // each main task has passed its post_start hook and its startup_check, or has ended
	mainsDead     bool
	othersDead    bool // all tasks except poststop tasks have ended
	anyStarted    bool
	leaderAlive   bool // the group has a leader task, and that task has not ended
	leaderEnded   bool
	failed        string
	failedPresent bool
}

func summarize(members []taskSummary) groupSummary {
	v := groupSummary{prestartDone: true, mainsStarted: true, mainsWarm: true, mainsDead: true, othersDead: true}
	for _, m := range members {
		s := m.status
		dead := s.Phase == task.Dead
		v.anyStarted = v.anyStarted || s.Started
		if m.role == rolePoststop {
			continue
		}
		v.othersDead = v.othersDead && dead
		if s.Booted && (!dead || m.role == rolePrestart) { // what it had set up may be gone
			s.Started = false
		}
		switch m.role {
		case rolePrestart:
			v.prestartDone = v.prestartDone && s.Succeeded() && s.Started
		case rolePrestartSidecar:
			v.prestartDone = v.prestartDone && s.Started && !s.Warming
		case roleMain:
			v.mainsStarted = v.mainsStarted && s.Started
			v.mainsWarm = v.mainsWarm && (dead || s.Started && !s.Warming)
			v.mainsDead = v.mainsDead && dead
		}
		if m.leader {
			v.leaderAlive = !dead
			v.leaderEnded = dead
		}
		if dead && s.Failed && !m.failsAlone && !v.failedPresent {
			v.failed, v.failedPresent = m.name, true
		}
	}
	return v
}

// mayStart reports whether tasks of a role may start now.
func (v groupSummary) mayStart(r role) bool {
	switch r {
	case roleMain:
		return v.prestartDone
	case rolePoststart, rolePoststartSidecar:
		return v.mainsStarted && v.prestartDone
	}
	return true
}

// decideStop decides whether a task other than poststop has to stop.
func (v groupSummary) decideStop(w *intent, m taskSummary, stop bool) {
	switch {
	case !v.mayStop(m):
	case v.failedPresent && m.name != v.failed:
		w.stop, w.sibling = causeSibling, v.failed
	case v.leaderEnded && !m.leader:
		w.stop = causeLeader
	case m.role.sidecar() && v.mainsDead:
		w.stop = causeMain
	case stop:
		w.stop = causeServer
	}
}

// mayStop reports whether the tasks that must stop before this one have ended. A task without a process stops at
// once, so that it does not start while the others are shutting down.
func (v groupSummary) mayStop(m taskSummary) bool {
	switch {
	case m.leader, m.status.Phase == task.Waiting:
		return true
	case m.role.sidecar():
		return v.mainsDead && !v.leaderAlive
	}
	return !v.leaderAlive || m.status.Phase == task.Delaying
}

// poststop decides whether a poststop task should start. It runs once all other tasks have ended, but only if some task of the
// group has failed or ever started. A started poststop task is also evidence of that, and may be the only evidence left after the state file
// was lost.
func (v groupSummary) poststop(w *intent) {
	if !v.othersDead {
		return
	}
	w.start = v.anyStarted || v.failedPresent
	if !w.start {
		w.stop = causeNever
	}
}

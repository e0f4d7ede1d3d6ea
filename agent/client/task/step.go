package task

import (
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/plugins"
)

// Step decides what happens next. It may be called at any time with
// Observed{}; Status.WakeAt, when set, is when it must
// be called at the latest.
func Step(s Status, d Desired, o Observed, now time.Time) (Status, Action) {
	m := machine{s: s, d: d, now: now}
	if o.At.IsZero() {
		o.At = now
	}
	m.observe(o)
	m.want()
	return m.s, m.a
}

// machine holds the state of one call to Step.
type machine struct {
	s   Status
	d   Desired
	now time.Time
	a   Action
}

func (m *machine) event(e *model.TaskEvent) { m.a.Events = append(m.a.Events, e) }

// observe applies an observation to the status.
func (m *machine) observe(o Observed) {
	switch o.Kind {
	case SetupFailed:
		m.failedStart(setupFailureEvent(o.At, o.Err), o.Recoverable)
	case StartFailed:
		m.failedStart(driverFailureEvent(o.At, o.Err), o.Recoverable)
	case Started:
		if m.s.Phase == Starting {
			if m.s.FirstStart = m.s.RanSince(); m.s.FirstStart.IsZero() {
				m.s.FirstStart = o.At
			}
			m.s.Phase = Running
			m.s.Started, m.s.Booted = true, false
			m.s.Warming = m.d.Warms
			m.s.StartedAt = o.At
			m.s.FinishedAt = time.Time{}
			m.event(startedEvent(o.At))
		}
	case Warmed:
		m.s.Warming = false
	case Exited:
		m.exited(o)
	case Vanished:
		m.vanished(o)
	}
}

// failedStart handles a start that did not succeed. A start that was cancelled does not count as a failure.
func (m *machine) failedStart(why *model.TaskEvent, recoverable bool) {
	if m.s.Phase != Starting {
		return
	}
	if m.d.Stop || m.s.StopSeen {
		m.die(m.d.Fails)
		return
	}
	m.event(why)
	if !recoverable {
		m.event(notRestartingEvent(m.now, reasonUnrecoverable))
		m.die(true)
		return
	}
	m.again()
}

// exited handles the exit of a running task.
func (m *machine) exited(o Observed) {
	if !m.s.Up() {
		return
	}
	r := o.Exit
	if r == nil {
		r = &plugins.ExitResult{ExitCode: -1, Err: o.Err}
	}
	failed := r.ExitCode != 0 || r.Signal != 0 || r.OOMKilled || r.Err != ""
	ended := terminatedEvent(o.At, r)
	if crashed := m.s.Phase == Running && (failed || m.d.RestartOnSuccess || m.d.FailOnSuccess); crashed && o.Stderr != "" {
		ended.Details["stderr"] = o.Stderr
	}
	if o.Message != "" {
		ended.Details[model.DetailTerminationMessage] = o.Message
	}
	m.event(ended)
	m.s.FinishedAt = o.At
	switch {
	case m.d.Stop || m.s.StopSeen:
		if m.s.Phase == Killing {
			m.event(killedEvent(o.At))
		}
		m.die(m.d.Fails && (m.s.StopSeen || failed)) // a task that succeeded before it was told to stop has not failed
	case m.s.Unhealthy:
		m.s.Restarting = false
		m.again()
	case m.d.Once && m.d.StayDown && m.s.Phase == Killing: // it was suspended for the sake of a volume
		m.lose()
	case m.s.Phase == Killing || m.s.Restarting:
		m.restartNow()
	case !failed && m.d.FailOnSuccess:
		m.event(notRestartingEvent(m.now, reasonSuccess))
		m.die(true)
	case !failed && m.d.RepeatOnSuccess:
		m.restartAfter(verdict{after: max(m.d.Policy.Delay, time.Second), reason: model.ReasonRepeats})
	case !failed && !m.d.RestartOnSuccess:
		m.die(false)
	case o.Exit == nil: // its driver is no longer available on this node
		m.event(notRestartingEvent(m.now, reasonUnrecoverable))
		m.die(true)
	default:
		m.again()
	}
}

// vanished handles a task that its driver has lost, because the machine rebooted or the driver's record is gone.
// Unless it runs at most once, it is started again, without counting against the restart policy.
func (m *machine) vanished(o Observed) {
	if !m.s.Alive() {
		return
	}
	if m.s.Up() {
		m.event(terminatedEvent(o.At, &plugins.ExitResult{ExitCode: -1, Err: o.Err}))
	}
	m.s.FinishedAt = o.At
	if m.d.Stop || m.s.StopSeen {
		m.die(m.d.Fails)
		return
	}
	if m.d.Once && (m.s.Up() || o.Launched) {
		m.lose()
		return
	}
	m.restartNow()
}

// lose ends a task that runs at most once, and was cut off.
func (m *machine) lose() {
	m.event(notRestartingEvent(m.now, reasonOnce))
	m.s.Lost = true
	m.die(true)
}

// again restarts or fails the task, as its restart policy says.
func (m *machine) again() {
	v := m.s.judge(m.d, m.now)
	if !v.restart {
		m.event(notRestartingEvent(m.now, v.reason))
		m.die(true)
		return
	}
	m.restartAfter(v)
}

func (m *machine) restartAfter(v verdict) {
	m.event(restartingEvent(m.now, v))
	m.s.Phase, m.s.WakeAt = Delaying, m.now.Add(v.after)
	m.s.Repeats = v.reason == model.ReasonRepeats
}

// restartNow restarts the task at once, without counting against the restart policy.
func (m *machine) restartNow() {
	m.s.Phase, m.s.WakeAt, m.s.Repeats = Delaying, m.now, false
}

// die ends the task for good.
func (m *machine) die(failed bool) {
	m.s.Phase, m.s.Failed = Dead, failed
	m.s.WakeAt, m.s.Restarting = time.Time{}, false
	m.s.StopSeen = m.s.StopSeen || m.d.Stop
	if m.s.FinishedAt.IsZero() || m.s.FinishedAt.Before(m.s.StartedAt) {
		m.s.FinishedAt = m.now
	}
}

// want moves the task towards its desired state.
func (m *machine) want() {
	if m.d.Stop {
		m.wantStopped()
		return
	}
	restart := m.d.RestartNonce > m.s.RestartSeen
	switch m.s.Phase {
	case Waiting:
		if m.d.Start {
			m.start()
		}
	case Delaying:
		m.wantBack(restart)
	case Running:
		m.wantRestarted(restart)
	case Draining:
		if m.s.Restarting && !m.now.Before(m.s.WakeAt) {
			m.kill()
		}
	case Dead:
		m.wantRevived(restart)
	}
	if restart {
		m.s.RestartSeen = m.d.RestartNonce
	}
}

// wantRestarted stops a running task for a restart, with the same steps as a regular stop.
func (m *machine) wantRestarted(asked bool) {
	if asked && !m.s.Restarting {
		m.event(restartSignalEvent(m.now, m.d.Unhealthy))
		m.s.Restarting = true
		m.s.Withdrawing = true
		m.s.Unhealthy = m.d.Unhealthy != ""
	}
	if m.s.Withdrawing && !m.d.Routed {
		m.s.Withdrawing, m.s.WakeAt = false, m.now.Add(m.d.GroupDelay)
	}
	if !m.s.Restarting || m.s.Withdrawing || m.now.Before(m.s.WakeAt) {
		return
	}
	m.s.WakeAt = (time.Time{})
	if !m.d.StayUp {
		m.drain()
	}
}

// wantBack restarts a task once its delay has passed and the tasks that must start before it have started.
func (m *machine) wantBack(asked bool) {
	if asked {
		if !m.s.Restarting {
			m.event(restartSignalEvent(m.now, ""))
		}
		m.s.Restarting = true
		m.restartNow()
	}
	due := !m.now.Before(m.s.WakeAt)
	if m.s.Restarting {
		due = !m.d.StayDown
	}
	if due && !m.d.AwaitsTurn && (asked || !m.d.Hold) {
		m.s.Restarts++
		m.s.LastRestart = m.now
		m.start()
	}
}

// wantRevived restarts a task that has ended, if that was requested or a boot has undone its work.
func (m *machine) wantRevived(restart bool) {
	if m.d.Repeat && !m.d.AwaitsTurn {
		m.event(SetupEvent(m.now, "Running again, because the machine has booted"))
		m.restartNow()
		return
	}
	if !restart || !m.d.Revive || m.s.StopSeen {
		return
	}
	m.s.Failed = false
	m.wantBack(true)
}

func (m *machine) start() {
	m.s.Phase = Starting
	m.s.WakeAt = time.Time{}
	m.s.Restarting = false
	m.s.Withdrawing, m.s.Unhealthy = false, false
	m.a.Verb = VerbStart
}

// wantStopped takes the next step in stopping a task.
func (m *machine) wantStopped() {
	first := !m.s.StopSeen
	if first && m.s.Phase != Dead && m.d.StopEvent != nil {
		m.event(m.d.StopEvent)
	}
	m.s.StopSeen = true
	switch m.s.Phase {
	case Waiting, Delaying:
		m.die(m.d.Fails && m.s.Started)
	case Starting:
		if first {
			m.a.Verb = VerbCancel
		}
	case Running:
		m.s.WakeAt = (time.Time{})
		if !m.d.Routed {
			m.drain()
		}
	case Draining:
		if latest := m.now.Add(m.d.ShutdownDelay); latest.Before(m.s.WakeAt) { // the delay was shortened
			m.s.WakeAt = latest
		}
		if m.d.NoDelay || !m.now.Before(m.s.WakeAt) {
			m.kill()
		}
	}
}

// drain waits for the task's shutdown_delay before killing it.
func (m *machine) drain() {
	if m.d.ShutdownDelay > 0 && !m.d.NoDelay {
		m.s.Phase, m.s.WakeAt = Draining, m.now.Add(m.d.ShutdownDelay)
		return
	}
	m.kill()
}

func (m *machine) kill() {
	m.s.Phase, m.s.WakeAt = Killing, time.Time{}
	m.event(killingEvent(m.now, m.d))
	m.a.Verb = VerbKill
	m.a.Timeout = m.d.KillTimeout
	m.a.Signal = m.d.KillSignal
}

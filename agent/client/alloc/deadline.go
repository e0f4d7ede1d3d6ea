package alloc

import (
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/client/task"
)

// exitGrace is how long a restarted agent waits before it enforces max_run_duration, so that drivers can report
// tasks that finished in time while it was down.
const exitGrace = time.Second

// runTime tracks how long an allocation has run, for max_run_duration.
type runTime struct {
	since   time.Time // when the first main task started, on the monotonic clock
	resumed bool      // an earlier run of the agent started it
	grace   time.Time // see exitGrace
}

// exceededMaxRun reports whether the main tasks have run for longer than max_run_duration. Once a task has been
// stopped for that, the answer stays true, even if an update raises the limit.
func (c *Core) exceededMaxRun(now time.Time) bool {
	if c.overran() {
		return true
	}
	at := c.maxRunDeadline(now)
	return !at.IsZero() && !now.Before(at)
}

// maxRunDeadline returns when max_run_duration runs out. It is zero if there is no limit, or if the allocation is
// already stopping.
func (c *Core) maxRunDeadline(now time.Time) time.Time {
	since := c.ranSince(now)
	if c.group.MaxRunDuration <= 0 || since.IsZero() || !c.working() {
		return time.Time{}
	}
	at := since.Add(c.group.MaxRunDuration)
	if at.Before(c.run.grace) {
		return c.run.grace
	}
	return at
}

// working reports whether at least one main task is alive, and all live tasks are meant to keep running. Dead tasks
// are ignored: one may have finished on its own just as the deadline passed, and the others must still be stopped.
func (c *Core) working() bool {
	main := false
	for i, w := range intents(c.taskSummaries(), false, false) {
		t := c.tasks[i]
		if t.role == rolePoststop || t.status.Phase == task.Dead {
			continue
		}
		if t.status.StopSeen || w.stop != causeNone {
			return false
		}
		main = main || t.role == roleMain
	}
	return main
}

// ranSince returns when the first main task started, or zero if none has. A time that was read from disk has no
// monotonic reading, so the elapsed time is computed once from the wall clock. After that, setting the system
// clock does not move the deadline.
func (c *Core) ranSince(now time.Time) time.Time {
	if !c.run.since.IsZero() {
		return c.run.since
	}
	var first time.Time
	for _, t := range c.tasks {
		at := t.status.RanSince()
		if t.role == roleMain && !at.IsZero() && (first.IsZero() || at.Before(first)) {
			first = at
		}
	}
	if first.IsZero() {
		return first
	}
	c.run.since = now.Add(-max(0, now.Sub(first)))
	if c.run.resumed {
		c.run.grace = now.Add(exitGrace)
	}
	return c.run.since
}

// overran reports whether a task was stopped because of max_run_duration.
func (c *Core) overran() bool {
	return slices.ContainsFunc(c.tasks, func(t *coreTask) bool { return t.status.Overran })
}

// overruns reports whether w is a new decision to stop a task for exceeding max_run_duration. A task that was already
// stopping does not count.
func overruns(w intent, s task.Status) bool {
	return w.stop == causeOverran && !s.StopSeen && s.Phase != task.Dead
}

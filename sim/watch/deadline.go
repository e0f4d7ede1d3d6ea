package watch

import (
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sched/reconcile"
)

// endTime is the time allowed for stopping a process at its time limit: its kill_timeout, at most three seconds
// here, plus the agent's reaction time.
const endTime = 5 * time.Second

// outOfTime counts allocations that exceeded max_run_duration, and checks that none is replaced by the same job
// version unless an operator forced that.
func (c *Watch) outOfTime(before, after *model.Allocation) {
	if after.Overran() && (before == nil || !before.Overran()) {
		c.overran++
		if after.ClientStatus != model.ClientFailed {
			c.fail("%s had no time left, and is %s", after.Name, after.ClientStatus)
		}
	}
	if before != nil {
		return
	}
	prev := c.store.Snapshot().Alloc(after.PreviousAllocation)
	if prev == nil || !prev.Overran() || prev.ServerTerminal() && prev.DesiredDescription != reconcile.DescRescheduled {
		return // no overrun, or the predecessor was stopped for another reason
	}
	if force := prev.DesiredTransition.ForceReschedule; prev.JobVersion == after.JobVersion && (force == nil || !*force) {
		c.fail("%s had no time left, and %s takes its place", prev.ID, after.ID)
	}
}

// Overtime checks, when a task's process ends, that it did not outlast its group's max_run_duration while an agent
// was there to stop it. The parameter runs is true if the agent is running, and up is the time at which it
// started.
func (c *Watch) Overtime(runs bool, alloc, task string, started, up, now time.Time) {
	a := c.store.Snapshot().Alloc(alloc)
	if !runs || a == nil || a.Job == nil {
		return
	}
	g := reconcile.Find(a.Job, a.TaskGroup)
	if g == nil || g.MaxRunDuration <= 0 {
		return
	}
	for _, t := range g.Tasks {
		if t.Name != task || t.Lifecycle != nil {
			continue
		}
		due := started.Add(g.MaxRunDuration)
		if due.Before(up) {
			due = up
		}
		if late := now.Sub(due); late > endTime {
			c.fail("%s of %s ended %s after its time was over (max_run_duration %s)", task, alloc, late, g.MaxRunDuration)
		}
	}
}

package alloc

import (
	"time"

	"github.com/steppe-project/steppe/agent/client/task"
	"github.com/steppe-project/steppe/model/claims"
)

// holdPause is the polling interval of an allocation that may not start until the servers have renewed the node's lease.
const holdPause = 250 * time.Millisecond

// fence applies stop_on_client_after. The servers replace the allocations of an unreachable node after some time, so
// the node must stop them before that. It returns stop if a started allocation must stop, and hold if a new one must
// not start. Once a task has been stopped for this reason, the others stop too, even if the lease returns.
func (c *Core) fence(o Order) (stop, hold bool) {
	begun := false
	for _, t := range c.tasks {
		if t.status.Fenced {
			return true, false
		}
		begun = begun || t.status.Phase != task.Waiting
	}
	after := c.stopAfter(o)
	if after == 0 || o.Silent < after {
		return false, false
	}
	return begun, !begun
}

// stopAfter returns how long the allocation may run without a confirmed lease, or 0 for ever. It is never shorter
// than the lease itself.
func (c *Core) stopAfter(o Order) time.Duration {
	if claims.NeedsNoFence(o.Assigned.Alloc, c.group) {
		return 0
	}
	after := c.group.StopAfter()
	if after > 0 {
		after = max(after, o.Lasts)
	}
	return after
}

// fenceAt returns the next time at which stop_on_client_after must be checked again, or zero for never.
func (c *Core) fenceAt(o Order, now time.Time) time.Time {
	after := c.stopAfter(o)
	stop, hold := c.fence(o)
	switch {
	case after == 0 || stop || c.Dead():
		return time.Time{}
	case hold:
		return now.Add(holdPause)
	}
	return now.Add(after - o.Silent)
}

// intents decides what each task should do, taking the lease and max_run_duration into account. The argument stop is
// true if the servers want the allocation stopped and its shutdown_delay has passed.
func (c *Core) intents(o Order, stop bool, now time.Time) []intent {
	fenced, hold := c.fence(o)
	over := !fenced && c.exceededMaxRun(now)
	out := intents(c.taskSummaries(), stop || fenced || over, o.Hard)
	for i := range out {
		w := &out[i]
		switch own := !o.stop() && !o.Hard; {
		case own && fenced && w.stop == causeServer:
			w.stop = causeLease
		case own && over && w.stop != causeNone && w.stop != causeNever:
			w.stop = causeOverran
		}
		w.start = w.start && !hold && !o.holds(c.tasks[i].role)
	}
	return out
}

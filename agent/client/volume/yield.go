package volume

import (
	"time"

	"github.com/steppe-project/steppe/drivers/shim/cgroup"
)

// A backup runs in the agent, so no weight of a control group can put it behind the tasks. Instead it works in turns, and rests after
// each turn in which the tasks had to wait for a processor or a disk.
const (
	shortestTurn = 100 * time.Millisecond
	// longestRest keeps a slow store, which makes a turn long, from making the rest long too.
	longestRest = time.Second
)

// yieldToTasks returns a function for backup.Input.Yield.
func yieldToTasks() func() {
	tree := cgroup.Detect()
	began, waited := time.Now(), tree.Waited()
	return func() {
		if worked := time.Since(began); worked >= shortestTurn {
			time.Sleep(restAfter(worked, tree.Waited()-waited))
			began, waited = time.Now(), tree.Waited()
		}
	}
}

// restAfter returns the rest after a turn in which tasks have waited for some time. A backup keeps a third of its time, so that it ends.
func restAfter(worked, waited time.Duration) time.Duration {
	if waited < worked/10 {
		return 0
	}
	return min(2*worked, longestRest)
}

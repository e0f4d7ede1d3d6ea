package watch

import (
	"context"
	"fmt"
	"maps"
	"time"

	"github.com/steppe-project/steppe/agent/server/schedule/fleet"
	"github.com/steppe-project/steppe/agent/server/schedule/whatif"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	search "github.com/steppe-project/steppe/sched/rebalance"
)

// lateMove is how long after rebalancing is turned off an earlier plan may still be applied, because its leader
// may have been paused.
const lateMove = time.Minute

// better is the state of the rebalancing checks. It records when each moving instance got its last successor (entry times
// in Unix ns), and when rebalancing was turned off (see Watch.real). A move that is called off does not count.
type better struct {
	at  map[string]int64
	off int64
}

// rebalanced checks the limits of rebalancing when an instance is asked to move, or moves.
func (c *Watch) rebalanced(before, after *model.Allocation) {
	if before != nil {
		if after.Rebalancing() && !before.Rebalancing() {
			c.together(after)
		} else if !after.Rebalancing() && !after.Terminal() {
			delete(c.better.at, after.ID)
		}
		return
	}
	old := c.spared.before.Alloc(after.PreviousAllocation)
	if old == nil || !old.Rebalancing() || old.Terminal() {
		return
	}
	config := c.store.Snapshot().SchedulerConfig()
	set := config.Rebalance.WithDefaults()
	if !set.Enabled && c.real-c.better.off > int64(lateMove) {
		c.fail("%s (%s) moves to a better node, and that is off", after.Name, after.ID)
	}
	if old.NodeID == after.NodeID && old.JobVersion == after.JobVersion {
		c.fail("%s (%s) moves to the node where it is", after.Name, after.ID)
	}
	seq.Put(&c.better.at, old.ID, c.time)
	n := seq.Count(maps.Values(c.better.at), func(at int64) bool { return c.time-at < int64(time.Minute) })
	if n > set.MaxMoves {
		c.fail("%d instances moved to better nodes within a minute, %d may", n, set.MaxMoves)
	}
}

// together checks that no more instances of a group move at once than its migrate block allows.
func (c *Watch) together(a *model.Allocation) {
	snap := c.store.Snapshot()
	most := 1
	n := 0
	job := snap.Job(a.Namespace, a.JobID)
	if job == nil {
		return
	}
	for _, g := range job.TaskGroups {
		if g.Name == a.TaskGroup && g.Migrate != nil {
			most = max(1, g.Migrate.MaxParallel)
		}
	}
	for o := range snap.AllocsByJob(a.Namespace, a.JobID) {
		if o.TaskGroup == a.TaskGroup && !o.Terminal() && o.Rebalancing() {
			n++
		}
	}
	if n > most {
		c.fail("%d instances of %s of %s are asked to move to better nodes, %d may be away", n, a.TaskGroup, a.JobID, most)
	}
}

// Movable describes a service that rebalancing would still move a minute from now. It returns "" if there is none,
// or rebalancing is off.
func Movable(store *state.Store, now time.Time) string {
	snap := store.Snapshot()
	if snap.SchedulerConfig().Rebalance == nil || search.PauseReason(snap.Nodes(state.Range{}), snap.SchedulerConfig(), now) != "" {
		return "" // a drain may wait indefinitely for instances that fit nowhere else
	}
	for _, m := range whatif.Rebalance(context.Background(), fleet.NewBasis(snap, fleet.Of(snap)), now.Add(time.Minute)).Moves {
		return fmt.Sprintf("%s (%s) would move from %s to %s: %s", m.Name, m.AllocID, m.From.Name, m.To.Name, m.Reason)
	}
	return ""
}

package watch

import (
	"cmp"
	"fmt"
	"time"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sched/reconcile"
)

// Names of the counters for instances on disconnected nodes.
const (
	Unknown = "unknown"
	Heard   = "heard again"
	GivenUp = "given up in time"
	// RunAwaited counts the sysbatch runs that became unknown without a disconnect block.
	RunAwaited = "sysbatch awaited"
)

// unknowns holds the history of disconnected instances that the state does not record.
type unknowns struct {
	heard map[string]bool  // allocations that were unknown, and are pending or running again
	down  map[string]int64 // when each down node was marked down (unix ns), by its id
	Seen  map[string]int   // counts allocations that became unknown, reconnected, or were marked lost
}

func newUnknowns() unknowns {
	return unknowns{heard: map[string]bool{}, down: map[string]int64{}, Seen: map[string]int{}}
}

// downs records when a node was marked down.
func (c *Watch) downs(before, after *model.Node) {
	switch {
	case after.Status != model.NodeStatusDown:
		delete(c.unknowns.down, after.ID)
	case before == nil || before.Status != model.NodeStatusDown:
		c.unknowns.down[after.ID] = c.time
	}
}

// unknown checks an allocation that enters or leaves the status unknown. It may enter it only if its node is down
// and its group asks for that, or a volume or its work ties it to that node.
// Such an allocation is not marked lost before lost_after has passed.
func (c *Watch) unknown(before, after *model.Allocation) {
	if before == nil || before.ClientStatus == after.ClientStatus {
		return
	}
	snap := c.store.Snapshot()
	switch {
	case after.ClientStatus == model.ClientUnknown:
		c.unknowns.Seen[Unknown]++
		if n := snap.Node(after.NodeID); n == nil || n.Status != model.NodeStatusDown || after.UnknownSince == 0 || after.ServerTerminal() {
			c.fail("%s (%s) is unknown, and its node is not down%s", after.Name, after.ID, EvalsOf(snap, after.Job))
		}
		switch {
		case c.since(c.basis(after), func(s *state.Snapshot) bool { return policy(s, after).Keeps() }):
		case after.Job.Type == model.JobTypeSysbatch:
			c.unknowns.Seen[RunAwaited]++
		case len(after.Volumes) > 0 && !after.Job.OnEveryNode():
			c.seen[WriterAwaited]++
		default:
			c.fail("%s (%s) is unknown, which its group does not ask for", after.Name, after.ID)
		}
	case before.ClientStatus == model.ClientUnknown && !after.ClientTerminal():
		c.unknowns.Seen[Heard]++
		c.unknowns.heard[after.ID] = true
	}
	if after.ClientStatus == model.ClientLost && after.DesiredDescription == reconcile.DescLost && !before.ServerTerminal() {
		c.givenUp(before, after)
	}
}

// givenUp checks that an allocation is not marked lost while its group still wants to wait for it.
func (c *Watch) givenUp(before, after *model.Allocation) {
	snap := c.store.Snapshot()
	n := snap.Node(after.NodeID)
	if n == nil {
		return
	}
	since, down := c.unknowns.down[n.ID]
	early := func(s *state.Snapshot) bool { // reports whether the policy still required waiting for the allocation
		p, g := policy(s, after), s.Job(after.Namespace, after.JobID).Group(after.TaskGroup)
		if after.Job.Type == model.JobTypeSysbatch && !p.Keeps() {
			return g.StopAfter() == 0 && after.Job.Group(after.TaskGroup).StopAfter() == 0
		}
		return p.Keeps() && (p.LostAfter <= 0 || time.Duration(c.time-since) < p.LostAfter-time.Second)
	}
	free := func(s *state.Snapshot) bool { return !wanted(s, after) || !early(s) }
	if !down || c.Stepped != nil && c.Stepped() {
		return
	}
	if c.since(c.basis(after), free) || free(snap) {
		if before.ClientStatus == model.ClientUnknown {
			c.unknowns.Seen[GivenUp]++
		}
		return
	}
	c.fail("%s (%s), %s before, is lost %s after its node, and lost_after is %s%s", after.Name, after.ID, before.ClientStatus,
		time.Duration(c.time-since), policy(snap, after).LostAfter, EvalsOf(snap, snap.Job(after.Namespace, after.JobID)))
}

// basis returns the state index on which the newest entry's decision about an allocation was based, or else the
// current index.
func (c *Watch) basis(a *model.Allocation) uint64 {
	if seen, ok := c.decided(a); ok {
		return seen
	}
	return c.store.Snapshot().Index()
}

// policy returns the disconnect policy of an allocation's group in the current job version. A removed group, which runs on until
// the deployment succeeds, keeps its own.
func policy(s *state.Snapshot, a *model.Allocation) model.DisconnectPolicy {
	return cmp.Or(s.Job(a.Namespace, a.JobID).Group(a.TaskGroup), a.Job.Group(a.TaskGroup)).DisconnectPolicy()
}

// wanted reports whether an allocation's job still needs it, and nobody has asked for it to move.
func wanted(s *state.Snapshot, a *model.Allocation) bool {
	j := s.Job(a.Namespace, a.JobID)
	g := reconcile.Find(j, a.TaskGroup)
	was := s.Alloc(a.ID)
	switch {
	case j == nil || j.Stop || g == nil || g.Count == 0 || a.IsCanary():
		return false
	case was == nil || moves(was) || moves(a):
		return false
	}
	return System(a) || a.Index() < g.Count
}

func moves(a *model.Allocation) bool {
	t := a.DesiredTransition
	return t.Migrate != nil && *t.Migrate || t.Reschedule != nil && *t.Reschedule
}

// Doubled describes, at the end of a run, an instance name with two live allocations, or an allocation that is
// still unknown. It returns "" if there is neither.
func Doubled(snap *state.Snapshot) string {
	names := map[string]*model.Allocation{}
	for a := range snap.Allocs(state.Range{}) {
		if a.ClientStatus == model.ClientUnknown {
			return fmt.Sprintf("%s (%s) on %s is unknown%s", a.Name, a.ID, a.NodeName, EvalsOf(snap, a.Job))
		}
		if a.Terminal() || a.IsCanary() {
			continue
		}
		key := a.Namespace + "\n" + a.Name
		if System(a) {
			key += a.NodeID
		}
		if o := names[key]; o != nil {
			return fmt.Sprintf("two allocations of %s are to run: %s, %s%s", a.Name, o.ID, a.ID, EvalsOf(snap, a.Job))
		}
		names[key] = a
	}
	return ""
}

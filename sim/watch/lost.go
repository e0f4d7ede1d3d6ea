package watch

import (
	"time"

	"github.com/steppe-project/steppe/model"
)

// The job of an allocation on a down node must be evaluated: either when the node is lost or, if its plan was in
// flight then, soon after.
const (
	// An evaluation is overdue only after both soonEntries log entries and soonTime have passed.
	soonEntries = 100
	soonTime    = int64(30 * time.Second)
)

// overlooked is an allocation on a down node whose job was not evaluated when the node was lost.
type overlooked struct {
	alloc, node string
	at          uint64 // index of the log entry
	real        int64
}

// lost records a down node's allocations whose jobs have no evaluation yet.
func (c *Watch) lost(n *model.Node) {
	for a := range c.store.Snapshot().AllocsByNode(n.ID) {
		c.suspect(a)
	}
}

// placed notes an allocation that is placed on a node that is down.
func (c *Watch) placed(a *model.Allocation) {
	if n := c.store.Snapshot().Node(a.NodeID); n != nil && n.Status == model.NodeStatusDown {
		c.suspect(a)
	}
}

func (c *Watch) suspect(a *model.Allocation) {
	at := c.store.Snapshot().Index()
	if !a.Terminal() && !c.looked(a, at) {
		c.suspects = append(c.suspects, overlooked{a.ID, a.NodeID, at, c.real})
	}
}

// looked reports whether an allocation's job was evaluated on the state at the given index or later, or has a
// pending evaluation.
func (c *Watch) looked(a *model.Allocation, at uint64) bool {
	for e := range c.store.Snapshot().EvalsByJob(a.Namespace, a.JobID) {
		if e.SnapshotIndex >= at || e.Status == model.EvalPending {
			return true
		}
	}
	return false
}

// overdue fails the run if an overlooked allocation's job should have been evaluated by now.
func (c *Watch) overdue() {
	snap := c.store.Snapshot()
	for len(c.suspects) > 0 {
		s := c.suspects[0]
		if snap.Index() < s.at+soonEntries || c.real < s.real+soonTime {
			return
		}
		c.suspects = c.suspects[1:]
		a, n := snap.Alloc(s.alloc), snap.Node(s.node)
		if a != nil && n != nil && n.Status == model.NodeStatusDown && !a.Terminal() && !c.looked(a, s.at) {
			c.fail("node %s is down, and nobody looks at job %s for %s", n.Name, a.JobID, a.ID)
		}
	}
}

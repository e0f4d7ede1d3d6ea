package sim

import (
	"time"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sim/engine"
	"github.com/steppe-project/steppe/sim/watch"
)

// ticks returns the node's monotonic time, which may run fast or slow.
func (n *node) ticks() time.Time {
	return n.w.Now.Add(time.Duration(n.drift * float64(n.w.Now.Sub(engine.Epoch))))
}

// takeUpLease restores the lease from what the previous run of the agent stored.
func (n *node) takeUpLease() {
	n.steady, n.leased = n.w.Now, !n.disk.lease.IsZero()
	n.held = model.RestoreLease(n.ticks(), 0)
	if n.leased {
		n.held = model.RestoreLease(n.disk.lease, 0)
	}
}

// renew sends a lease renewal to the node's server.
func (n *node) renew(ss *session) {
	n.seq++
	n.held.Sent(n.seq, n.ticks())
	ss.renew(n.seq)
}

func (n *node) leaseConfirmed(seq uint64) {
	if n.held.Confirmed(seq, 0) {
		n.leased, n.disk.lease = true, n.held.From()
	}
}

// fenced checks a change of a node's status. A running node that is marked down must know that its lease has
// expired, and three nodes must never go down at once.
func (c *checks) fenced(before, after *model.Node) {
	if after == nil || before == nil || before.Status == after.Status {
		return
	}
	w := c.w
	w.Tracef("%s is %s: %s", after.Name, after.Status, after.StatusDescription)
	c.brake.Up(after.ID)
	if after.Status == model.NodeStatusDisconnected {
		w.report.Held++
	}
	if after.Status != model.NodeStatusDown {
		return
	}
	w.report.Downs++
	for _, n := range w.nodes {
		if n.id == after.ID && n.running() && n.leased && !n.held.Over(n.ticks()) {
			w.Fail("%s is taken down, and counts on its lease: confirmed for what it sent %s ago", n.name, n.held.Silent(n.ticks()))
		}
	}
	if lately := c.brake.Down(after.ID, c.w.Now); lately > 2 && !c.w.stepped {
		c.w.Fail("%d nodes are taken down within %s", lately, watch.AtOnce)
	}
}

// resumeGrace is how long a resumed or restarted agent may take to stop the tasks that it must stop.
const resumeGrace = 15 * time.Second

// apart checks that a replacement does not overlap with an allocation that a disconnected node was required to stop. A node
// whose agent was not running is excused. It also checks that no two stateful instances with the same name run at once.
func (c *checks) apart(n *node, r *runner) {
	for _, o := range c.w.nodes {
		if o != n && (!o.running() || !o.leased || c.w.Now.Sub(o.steady) < resumeGrace) {
			continue
		}
		for _, id := range seq.SortedKeys(o.procs) {
			if p := o.procs[id]; !p.ended && c.Clash(r.assigned.Alloc, p.alloc, p.task, o == n) {
				c.w.Fail("%s starts %s, and %s still runs %s: silent for %s", n.name, r.id, o.name, p.id, o.held.Silent(o.ticks()))
			}
		}
	}
}

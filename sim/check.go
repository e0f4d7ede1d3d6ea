package sim

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sched"
	"github.com/steppe-project/steppe/sim/watch"
)

// checks verifies the invariants that involve the simulated servers and machines. The embedded Watch verifies those
// that the state alone shows.
//
//   - All servers have the same state at the same index, whether they replayed the log or installed a snapshot.
//   - An acknowledged write is never lost, and is applied once.
//   - On a node, no task runs twice, no two allocations use the same port, and no two write to a single-writer
//     volume at the same time.
//   - A node whose agent is running knows that its lease has expired before the servers mark it down. A task that
//     such a node must stop (stop_on_client_after) has ended before its replacement starts.
//   - Three nodes are never marked down at once, because the brake for mass failures engages first.
//   - A node kills a process only because the servers or the job's own rules require it.
//   - When a node's drain is complete, only the allocations that the drain ignores still run there.
//   - After a reboot, a task starts only once the groups that it depends on are running.
//   - Periodic jobs are launched on schedule again after the faults have ended (see launchUser).
//   - At the end of a run, no evaluation is pending, no blocked one could place anything, and the machines run
//     exactly what the state says.
type checks struct {
	w *world
	*watch.Watch
	index  uint64
	hashes *watch.Hashes
	// excused is the set of allocations that were hit by an injected fault, so a restart of their tasks is not a violation.
	excused   map[string]bool
	loseplans float64
	brake     watch.Brake
	pulse     *processLog
	waited    int // main tasks that started in dependency order after a reboot
}

func (c *checks) begin(w *world) {
	c.w = w
	c.Watch = watch.New(markKey, func() time.Time { return w.Now }, w.Fail)
	c.OnNode = c.node
	c.OnChange = func(ch *state.Change) { w.report.Matrix.add(featuresOf(ch), w.injector.active()) }
	c.Stepped = func() bool { return w.stepped }
	c.index = c.Snapshot().Index()
	c.hashes, c.excused = watch.NewHashes(c.w.cfg.Seed), map[string]bool{}
	c.pulse = newProcessLog()
}

// follow applies the committed entries that the checks have not seen yet.
func (c *checks) follow() {
	l := c.w.ledger
	for c.index < l.last() && !c.w.Failed() {
		c.index++
		raw := l.entries[c.index-l.first]
		e, err := fsm.DecodeEntry(c.index, raw.term, raw.data)
		if err != nil {
			c.w.Fail("entry %d: %v", c.index, err)
			return
		}
		c.Apply(e)
		if c.w.cfg.OnEntry != nil {
			c.w.cfg.OnEntry(e)
		}
		c.hashes.Note(c.Snapshot())
	}
}

// committed is called when a leader has committed.
func (c *checks) committed(*server) { c.follow() }

// applied is called when a server has a new state.
func (c *checks) applied(s *server) {
	if s.applied > c.index {
		c.follow()
	}
	if c.hashes.Differ(s.applied, &s.hasher, s.store.Snapshot()) {
		c.w.Fail("%s has another state than the log gives at %d", s.name, s.applied)
	}
}

// node runs the checks for a changed node.
func (c *checks) node(before, after *model.Node) {
	c.fenced(before, after)
	c.drained(before, after)
	if c.w.cfg.NoLoss && before != nil && before.Status == model.NodeStatusReady && after.Status == model.NodeStatusDown {
		c.w.Fail("node %s is taken down, and nothing has happened to it: %s", after.Name, after.StatusDescription)
	}
}

// drained checks that after a completed drain, the node runs only allocations that may stay.
func (c *checks) drained(before, after *model.Node) {
	if !watch.Emptied(before, after) {
		return
	}
	n := c.w.nodes[slices.IndexFunc(c.w.nodes, func(n *node) bool { return n.id == after.ID })]
	for _, id := range seq.SortedKeys(n.procs) {
		if p := n.procs[id]; !p.ended && !watch.MayStay(c.Snapshot().Alloc(p.alloc), before) {
			c.w.Fail("the drain of %s is complete, and %s runs there", n.name, p.id)
		}
	}
}

// started checks that no task runs twice on a node, that no port is used twice, and that a single-writer
// volume has no second writer.
func (c *checks) started(n *node, r *runner, p *proc) {
	for _, id := range seq.SortedKeys(n.procs) {
		o := n.procs[id]
		if o.ended {
			continue
		}
		if o.alloc == p.alloc && o.task == p.task {
			c.w.Fail("%s runs %s twice: %s and %s", n.name, p.task, o.id, p.id)
		}
		if o.alloc == p.alloc {
			continue
		}
		if o.writer.Excludes(p.writer) {
			c.w.Fail("%s: volume %s has two writers: %s and %s", n.name, p.writer.Volume, o.id, p.id)
		}
		for _, a := range o.ports {
			for _, b := range p.ports {
				if a.Value == b.Value {
					c.w.Fail("%s: port %d is used by %s and %s", n.name, a.Value, o.id, p.id)
				}
			}
		}
	}
	if !watch.Poststop(r.assigned.Job.Group(r.assigned.Alloc.TaskGroup), p.task) { // no replacement waits for such a task
		c.apart(n, r)
	}
	c.again(n, r, p)
	t, s := r.core.Task(taskIndex(r, p.task))
	if s.Restarts > 0 && t.Env["RUN"] == "" && !c.excused[r.id] {
		c.w.Fail("%s restarts %s, which nothing has happened to", n.name, p.id)
	}
}

func taskIndex(r *runner, name string) int {
	for i := range r.tasks {
		if t, _ := r.core.Task(i); t.Name == name {
			return i
		}
	}
	return 0
}

// excuse records that a fault has hit an allocation, so that its tasks may restart without failing the run.
func (c *checks) excuse(id string) { c.excused[id] = true }

// killed checks that a node kills a process only if the servers or its job call for that.
func (c *checks) killed(r *runner, i int) {
	a := c.Snapshot().Alloc(r.id)
	if a == nil || a.Terminal() || c.Snapshot().Node(r.n.id) == nil {
		return
	}
	t, s := r.core.Task(i)
	if s.Fenced {
		c.w.report.Fenced++
	}
	if watch.Own(r.core, i) {
		return
	}
	c.w.Fail("%s ends %s of %s (%s), which is to run: %s", r.n.name, t.Name, a.Name, a.ID, r)
}

// settleDown waits for everything to converge after the faults.
func (w *world) settleDown() {
	w.Tracef("CALM")
	w.calm = true
	admin := operator{engine: w.Engine, write: w.writes("admin")}
	left := len(w.nodes)
	for _, n := range w.nodes {
		admin.openNode(n.id, func() { left-- })
	}
	w.launches.end()
	w.tenants.end()
	until := w.Now.Add(quietFor)
	var look func()
	look = func() {
		why := "users are still writing"
		admin.resumeDeployments(w.truth(), func() {})
		if left == 0 && !w.launches.busy() && !w.tenants.busy() && !slices.ContainsFunc(w.users, func(u *author) bool { return u.busy }) {
			why = w.unsettled()
		}
		if why == "" {
			w.Tracef("SETTLED")
			w.final()
			w.Stop()
			return
		}
		if !w.Now.Before(until) {
			w.Fail("%s after the last fault, %s", quietFor, why)
			return
		}
		w.After(settleStep, look)
	}
	w.After(settleStep, look)
}

// unsettled describes what has not converged yet, or returns "".
func (w *world) unsettled() string {
	w.checks.follow()
	if why := w.unequal(); why != "" {
		return why
	}
	snap := w.truth()
	for _, n := range w.nodes {
		if row := snap.Node(n.id); row == nil || row.Status != model.NodeStatusReady {
			return n.name + " is not ready"
		}
	}
	for e := range snap.EvalsByStatus(model.EvalPending) {
		return "evaluation " + e.ID + " of " + e.JobID + " is pending (" + e.TriggeredBy + ")" + watch.EvalsOf(snap, snap.Job(e.Namespace, e.JobID))
	}
	if why := cmp.Or(watch.Undeployed(snap), watch.Torn(snap), watch.Doubled(snap), watch.WithoutAddress(snap)); why != "" {
		return why
	}
	for _, n := range w.nodes {
		if why := w.differs(n, snap); why != "" {
			return why
		}
	}
	if lead := w.ledger.leader; lead != nil && lead.lead != nil {
		if why := cmp.Or(watch.ViewDiff(lead.lead.view, lead.store), watch.Movable(lead.store, lead.clock())); why != "" {
			return why
		}
		return watch.Undecided(lead.store, sched.Env{Now: lead.clock(), Steady: lead.time.Steady(), Seed: 1})
	}
	return "nobody leads"
}

// unequal describes a server that is behind the log, or returns "".
func (w *world) unequal() string {
	for _, s := range w.servers {
		if s.life == nil || s.applied != w.ledger.last() {
			return s.name + " is behind"
		}
		if !w.checks.hashes.Equal(w.truth(), &s.hasher, s.store.Snapshot()) {
			w.Fail("%s has another state in the end", s.name)
		}
	}
	return ""
}

// differs describes how the processes on a machine differ from the state, or returns "".
func (w *world) differs(n *node, snap *state.Snapshot) string {
	live := map[string]bool{}
	for _, id := range seq.SortedKeys(n.procs) {
		if p := n.procs[id]; !p.ended {
			live[p.alloc] = true
		}
	}
	for _, id := range seq.SortedKeys(live) {
		a := snap.Alloc(id)
		if a == nil || a.Terminal() {
			return fmt.Sprintf("%s runs %s, which should not run: %s", n.name, id, n.runners[id])
		}
	}
	return watch.Unheard(snap, n.id, live)
}

// final runs the checks that are possible only at the end of a run.
func (w *world) final() {
	for _, s := range w.servers { // these hashes are computed without the cache
		if s.life != nil && s.applied == w.ledger.last() && s.store.Snapshot().Hash() != w.truth().Hash() {
			w.Fail("%s has a row that was changed in place", s.name)
		}
	}
	for _, u := range w.users {
		w.checks.Kept(u.marks, u.stopped)
	}
}

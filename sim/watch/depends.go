package watch

import (
	"maps"
	"time"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/links"
	"github.com/steppe-project/steppe/sched/reconcile"
)

// pastStates is how many recent states are kept. A plan is applied within this many entries of the state that it
// was based on.
const pastStates = 512

// dependencies keeps recent states, because a dependency may have been ready in the state that a plan was based
// on, but no longer when the plan is applied.
type dependencies struct {
	past []past // oldest first; ends with the state before the newest entry
	// After counts the groups that were started, updated and stopped in dependency order.
	After [3]int
}

// past is an earlier state, with the time at which it was superseded (unix ns, see Watch.real).
type past struct {
	snap  *state.Snapshot
	until int64
}

// remember keeps the state before an entry.
func (c *Watch) remember() {
	if c.past = append(c.past, past{c.store.Snapshot(), c.real}); len(c.past) > pastStates {
		c.past = c.past[len(c.past)-pastStates/2:]
	}
}

// since reports whether the condition was true in any state since index. It also returns true if index is older
// than the kept states.
func (c *Watch) since(index uint64, ok func(*state.Snapshot) bool) bool {
	for i := len(c.past) - 1; i >= 0; i-- {
		if ok(c.past[i].snap) {
			return true
		}
		if c.past[i].snap.Index() <= index {
			return false
		}
	}
	return true
}

// begun checks that a new allocation's dependencies were ready, or updated first.
func (c *Watch) begun(a *model.Allocation) {
	g := reconcile.Find(a.Job, a.TaskGroup)
	if g == nil || !a.Job.HasDependencies() {
		return
	}
	snap := c.store.Snapshot()
	seen := uint64(0)
	if e := snap.Eval(a.EvalID); e != nil {
		seen = e.SnapshotIndex
	}
	prev := snap.Alloc(a.PreviousAllocation)
	if prev != nil {
		c.updated(a, prev, seen)
		return
	}
	if len(a.Job.DependenciesOf(g)) == 0 {
		return
	}
	if !c.since(seen, func(s *state.Snapshot) bool { return lives(s, a) || c.free(s, a) }) {
		c.fail("%s (%s) is placed before what it depends on is ready%s", a.Name, a.ID, EvalsOf(snap, a.Job))
	}
	c.After[0]++
}

// free reports whether all dependencies of an allocation's group are ready. The newest job version defines them,
// even for an instance of an older version that is placed while its update is on hold.
func (c *Watch) free(s *state.Snapshot, a *model.Allocation) bool {
	job := s.Job(a.Namespace, a.JobID)
	if job == nil || job.CreateIndex != a.Job.CreateIndex {
		job = a.Job
	}
	g := reconcile.Find(job, a.TaskGroup)
	if g == nil {
		return true
	}
	for _, d := range job.DependenciesOf(g) {
		if !c.ready(s, job, d) {
			return false
		}
	}
	return true
}

// lives reports whether the allocation's group has a non-terminal allocation.
func lives(s *state.Snapshot, a *model.Allocation) bool {
	return seq.Any(s.AllocsByJob(a.Namespace, a.JobID), func(o *model.Allocation) bool { return o.TaskGroup == a.TaskGroup && !o.Terminal() })
}

// ready reports whether a dependency is met, as the manual defines it. It is lenient where only timing decides.
func (c *Watch) ready(s *state.Snapshot, job *model.Job, d *model.Dependency) bool {
	id := job.DependencyTarget(d)
	target := s.Job(id.Namespace, id.ID)
	if target == nil || target.Stop {
		return false
	}
	groups := 0
	for _, g := range target.TaskGroups {
		if name := d.GroupName(); name != "" && name != g.Name {
			continue
		}
		groups++
		if !c.there(s, target, g, d.Asks(), false) {
			return false
		}
	}
	return groups > 0
}

// there reports whether all instances of a group meet a condition. If the parameter present is true, only
// instances of the current job version count.
func (c *Watch) there(s *state.Snapshot, job *model.Job, g *model.TaskGroup, condition string, present bool) bool {
	if now := s.Job(job.Namespace, job.ID); now != nil && now.CreateIndex == job.CreateIndex && now.Version == job.Version {
		g = now.Group(g.Name) // the autoscaler changes its count without a new version
	}
	names, all := map[string]bool{}, map[string]bool{}
	everywhere := job.Type == model.JobTypeSystem || job.Type == model.JobTypeSysbatch
	for a := range s.AllocsByJob(job.Namespace, job.ID) {
		if a.TaskGroup != g.Name || a.ServerTerminal() || a.IsCanary() && !everywhere || a.Job.CreateIndex != job.CreateIndex {
			continue
		}
		if present && a.JobVersion != job.Version && reconcile.Changed(a.Job, job, g.Name) {
			continue
		}
		name := a.Name
		if everywhere {
			name = a.NodeID
		} else if a.Index() >= g.Count {
			continue
		}
		all[name] = true
		runs := a.ClientStatus == model.ClientRunning
		done := a.ClientStatus == model.ClientComplete
		switch condition {
		case model.ConditionStarted:
			names[name] = names[name] || runs || done
		case model.ConditionCompleted:
			names[name] = names[name] || done
		case model.ConditionHealthy:
			names[name] = names[name] || runs && !a.Unhealthy() && (a.Healthy() || a.DeploymentID == "" || c.old(a))
		}
	}
	ready := seq.Count(maps.Values(names), func(ok bool) bool { return ok })
	if everywhere {
		return g.Count == 0 || ready > 0
	}
	return ready >= g.Count
}

// old reports whether an instance is past its healthy deadline.
func (c *Watch) old(a *model.Allocation) bool {
	return time.Unix(0, c.time).Sub(time.Unix(0, a.CreateTime)) > 8*time.Second // see workload's healthy_deadline
}

// updated checks an allocation that replaces an older version: groups that it depends on, and that also changed,
// must have been updated first.
func (c *Watch) updated(a, prev *model.Allocation, seen uint64) {
	if !reconcile.IsUpdate(prev.DesiredDescription) || prev.ClientTerminal() || prev.Job.CreateIndex != a.Job.CreateIndex || a.JobVersion == prev.JobVersion {
		return
	}
	before := links.GroupsBefore(a.Job, a.TaskGroup)
	for _, g := range a.Job.TaskGroups {
		old := reconcile.Find(prev.Job, g.Name)
		if before[g.Name] == "" || old == nil || !reconcile.Changed(prev.Job, a.Job, g.Name) {
			continue
		}
		condition := before[g.Name]
		if !c.since(seen, func(s *state.Snapshot) bool { return c.there(s, a.Job, g, condition, true) }) {
			c.fail("%s (%s) is updated before group %s%s", a.Name, a.ID, g.Name, EvalsOf(c.store.Snapshot(), a.Job))
		}
		c.After[1]++
	}
}

// stopped checks an instance that is stopped with its job: the groups that depend on it must have ended, or have
// had their time to stop.
func (c *Watch) stopped(before, after *model.Allocation) {
	if before == nil || before.ServerTerminal() || !after.ServerTerminal() || after.DesiredDescription != reconcile.DescStopped ||
		before.ClientTerminal() || before.Migrating() {
		return
	}
	snap := c.store.Snapshot()
	job := snap.Job(after.Namespace, after.JobID)
	if job == nil || !job.Stop || !job.HasDependencies() {
		return
	}
	seen := snap.Index()
	for e := range snap.EvalsByJob(job.Namespace, job.ID) {
		if e.ModifyIndex == snap.Index() && e.SnapshotIndex > 0 {
			seen = min(seen, e.SnapshotIndex)
		}
	}
	for _, g := range job.TaskGroups {
		if links.GroupsBefore(job, g.Name)[after.TaskGroup] == "" {
			continue
		}
		c.After[2]++
		if !c.since(seen, func(s *state.Snapshot) bool { return c.over(s, job, g.Name) }) {
			c.fail("%s (%s) is stopped before %s, which depends on it%s", after.Name, after.ID, g.Name, EvalsOf(c.store.Snapshot(), job))
		}
	}
}

// over reports whether each allocation of a group has ended, is on a lost node, or has used up its time to stop.
func (c *Watch) over(s *state.Snapshot, job *model.Job, group string) bool {
	for a := range s.AllocsByJob(job.Namespace, job.ID) {
		n := s.Node(a.NodeID)
		if a.TaskGroup != group || a.ClientTerminal() || n == nil || n.Status == model.NodeStatusDown {
			continue
		}
		if a.ServerTerminal() && time.Unix(0, c.time).Sub(time.Unix(0, a.ModifyTime)) >= reconcile.MaxStopStage {
			continue
		}
		return false
	}
	return true
}

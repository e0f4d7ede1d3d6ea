package advice

import (
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/insight"
	"github.com/steppe-project/steppe/sched"
	"github.com/steppe-project/steppe/sched/place"
	"github.com/steppe-project/steppe/sched/place/class"
	"github.com/steppe-project/steppe/sched/reconcile"
)

// trial is a view of the state with a suggested fix applied, on which the scheduler is run to test that fix.
type trial struct {
	State
	job    *model.Job
	edited bool // job is a private copy
	fleet  *place.Fleet
	nodes  map[string]*model.Node // added or modified nodes
	gone   map[string]bool        // allocations that the steps removed
}

func newTrial(s State, job *model.Job, steps []*insight.Step) *trial {
	t := &trial{State: s, job: job, fleet: s.Fleet().Fork(), nodes: make(map[string]*model.Node), gone: make(map[string]bool)}
	for _, step := range steps {
		t.apply(step)
	}
	return t
}

// Job implements sched.State.
func (t *trial) Job(namespace, id string) *model.Job {
	if namespace == t.job.Namespace && id == t.job.ID {
		return t.job
	}
	return t.State.Job(namespace, id)
}

// Node implements sched.State.
func (t *trial) Node(id string) *model.Node {
	if n := t.nodes[id]; n != nil {
		return n
	}
	return t.State.Node(id)
}

// AllocsByJob implements sched.State. It cancels the migration of allocations on modified nodes, since those accept
// work again.
func (t *trial) AllocsByJob(namespace, id string) []*model.Allocation {
	list := t.remaining(t.State.AllocsByJob(namespace, id))
	for i, a := range list {
		if a.Migrating() && !a.Terminal() && t.nodes[a.NodeID] != nil {
			next := *a
			next.DesiredTransition.Migrate = new(false)
			list[i] = &next
		}
	}
	return list
}

// AllocsByNode implements sched.State.
func (t *trial) AllocsByNode(id string) []*model.Allocation {
	return t.remaining(t.State.AllocsByNode(id))
}

// remaining returns the allocations of a list that the trial has not removed.
func (t *trial) remaining(list []*model.Allocation) []*model.Allocation {
	if len(t.gone) == 0 {
		return list
	}
	return slices.DeleteFunc(slices.Clone(list), func(a *model.Allocation) bool { return t.gone[a.ID] })
}

// Fleet implements sched.State.
func (t *trial) Fleet() *place.Fleet { return t.fleet }

// apply applies one step to the trial.
func (t *trial) apply(s *insight.Step) {
	switch s.Do {
	case insight.DoReady:
		for _, id := range s.Nodes {
			t.change(id, makeReady)
		}
	case insight.DoDriver:
		for _, id := range s.Nodes {
			t.change(id, func(n *model.Node) { addDrivers(n, t.job, s.Group) })
		}
	case insight.DoAllow:
		for _, id := range s.Nodes {
			t.change(id, func(n *model.Node) { allow(n, t.job) })
		}
	case insight.DoRepair:
		for _, id := range s.Nodes {
			t.change(id, func(n *model.Node) { repair(n, t.job, s.Group) })
		}
	case insight.DoAdd:
		for i := range s.To {
			n := clone(t.templateNode(s), fmt.Sprintf("advice-%d", i))
			for _, a := range s.Size.Apart {
				setTarget(n, a, n.ID)
			}
			t.set(n)
		}
	case insight.DoScale, insight.DoWait, insight.DoStop:
		for _, a := range t.AllocsByJob(s.Namespace, s.JobID) {
			if s.Do != insight.DoScale || a.TaskGroup == s.Task && a.Index() >= int(s.To) {
				t.fleet.UpsertAlloc(a, nil)
				t.gone[a.ID] = true
			}
		}
	default:
		if !t.edited {
			next := t.job.Copy()
			next.Version, next.JobModifyIndex = next.Version+1, next.JobModifyIndex+1
			t.job, t.edited = next, true
		}
		edit(t.job, s)
	}
}

// templateNode returns the node that a step's new nodes are copied from.
func (t *trial) templateNode(s *insight.Step) *model.Node {
	if len(s.Nodes) > 0 {
		return t.Node(s.Nodes[0])
	}
	return hypotheticalNode(t.job, reconcile.Find(t.job, s.Group), s.Size)
}

func (t *trial) change(id string, f func(n *model.Node)) {
	now := t.Node(id)
	if now == nil {
		return
	}
	next := *now
	f(&next)
	t.set(&next)
}

func (t *trial) set(n *model.Node) {
	n.ComputedClass = class.Computed(n)
	t.nodes[n.ID] = n
	t.fleet.UpsertNode(n)
}

// makeReady makes a node ready and eligible, and ends its drain.
func makeReady(n *model.Node) {
	n.Status, n.SchedulingEligibility = model.NodeStatusReady, model.NodeEligible
	n.Drain, n.DrainStrategy = false, nil
}

// repair marks a node's drivers and network as working, and its disk and memory as not used up.
func repair(n *model.Node, job *model.Job, group string) {
	addDrivers(n, job, group)
	n.Attributes = maps.Clone(n.WithWorkingNetwork())
	for _, g := range job.TaskGroups {
		if mode := g.NamedNetwork(); mode != "" && g.Name == group && n.Attributes != nil {
			n.Attributes[model.AttrNetworkMode+mode] = "1"
		}
	}
	delete(n.Attributes, model.AttrMemoryShort)
	if n.Attributes[model.AttrDiskFull] == "" {
		return
	}
	delete(n.Attributes, model.AttrDiskFull)
	total, _ := strconv.ParseInt(n.Attributes["unique.storage.bytestotal"], 10, 64) // use the total size, since a node with a full disk advertises less
	resources := *n.NodeResources
	resources.Disk.DiskMB = max(resources.Disk.DiskMB, total>>20)
	n.NodeResources = &resources
}

// addDrivers gives a node the drivers that a group needs.
func addDrivers(n *model.Node, job *model.Job, group string) {
	drivers := make(map[string]*model.DriverInfo, len(n.Drivers))
	maps.Copy(drivers, n.Drivers)
	for _, name := range place.NewAsk(job, reconcile.Find(job, group)).Drivers {
		drivers[name] = &model.DriverInfo{Detected: true, Healthy: true}
	}
	n.Drivers = drivers
}

// clone returns a ready copy of a node under a new id.
func clone(like *model.Node, id string) *model.Node {
	n := *like
	n.ID, n.Name = id, id
	makeReady(&n)
	return &n
}

// edit applies a step to a job, which must be the trial's private copy.
func edit(job *model.Job, s *insight.Step) {
	g := reconcile.Find(job, s.Group)
	switch s.Do {
	case insight.DoLower:
		lower(g, s)
	case insight.DoCount:
		g.Count = int(s.To)
	case insight.DoDrop:
		list := constraints(job, g, s)
		*list = slices.Delete(slices.Clone(*list), s.Position-1, s.Position)
	case insight.DoLimit:
		(*constraints(job, g, s))[s.Position-1].RTarget = strconv.FormatInt(s.To, 10)
	case insight.DoPort:
		for _, n := range g.Networks {
			for i, p := range n.ReservedPorts {
				if p.Label == s.What {
					p.Value = 0
					n.DynamicPorts = append(slices.Clone(n.DynamicPorts), p)
					n.ReservedPorts = slices.Delete(slices.Clone(n.ReservedPorts), i, i+1)
					break
				}
			}
		}
	case insight.DoDevice:
		r := taskOf(g, s.Task).Resources
		r.Devices[s.Position-1].Count = uint64(s.To)
		if s.To == 0 {
			r.Devices = slices.Delete(slices.Clone(r.Devices), s.Position-1, s.Position)
		}
	case insight.DoMemoryNode:
		taskOf(g, s.Task).Resources.NUMA = &model.NUMAResource{Affinity: model.NUMAPrefer}
	case insight.DoDatacenter:
		job.Datacenters = append(slices.Clone(job.Datacenters), s.What)
	case insight.DoPool:
		job.NodePool = s.What
	case insight.DoAvoid:
		for _, id := range s.Nodes {
			g.Constraints = append(slices.Clone(g.Constraints), &model.Constraint{LTarget: "${node.unique.id}", Operand: "!=", RTarget: id})
		}
	}
}

// constraints returns the list of constraints that a step refers to.
func constraints(job *model.Job, g *model.TaskGroup, s *insight.Step) *[]*model.Constraint {
	switch s.Where {
	case insight.InJob:
		return &job.Constraints
	case insight.InTask:
		return &taskOf(g, s.Task).Constraints
	}
	return &g.Constraints
}

func taskOf(g *model.TaskGroup, name string) *model.Task {
	return g.Tasks[slices.IndexFunc(g.Tasks, func(t *model.Task) bool { return t.Name == name })]
}

func lower(g *model.TaskGroup, s *insight.Step) {
	if s.What == place.DimDisk {
		g.EphemeralDisk.SizeMB = int(s.To)
		return
	}
	r := taskOf(g, s.Task).Resources
	switch s.What {
	case place.DimCPU:
		r.CPU = int(s.To)
	case place.DimMemory:
		r.MemoryMB = int(s.To)
	case place.DimCores:
		r.Cores = int(s.To)
	}
}

// places reports whether, after the steps, the scheduler places the whole group and no fewer instances of the other
// groups.
func (d *decision) places(group string, steps []*insight.Step) bool {
	t := newTrial(d.state, d.job, steps)
	eval := *d.eval
	plan := sched.Process(t, &eval, d.env).Plan
	if plan.Eval.Status == model.EvalFailed || plan.Eval.FailedTGAllocs[group] != nil {
		return false
	}
	for name, m := range plan.Eval.FailedTGAllocs {
		if 1+m.CoalescedFailures > d.missing(name) {
			return false
		}
	}
	return true
}

package advice

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/insight"
	"github.com/steppe-project/steppe/sched"
	"github.com/steppe-project/steppe/sched/explain"
	"github.com/steppe-project/steppe/sched/place"
	"github.com/steppe-project/steppe/sched/reconcile"
)

const (
	// maxRuns and minRuns bound the number of scheduler dry runs for one group. Within these bounds, the number is chosen to
	// total about workRows node checks, or roughly half a second. Placing or examining one instance counts as placeRows node
	// checks.
	maxRuns, minRuns = 400, 16
	workRows         = 2_000_000
	placeRows        = 10
)

// found is a suggested fix for a failed placement, with the cost by which suggestions are ranked.
type found struct {
	cost   float64
	remedy *insight.Remedy
}

// search looks for changes that would let a group be placed.
type search struct {
	*decision
	group   *model.TaskGroup
	ask     *place.Ask
	missing int
	runs    int
	list    []found
}

// Remedies returns the changes that would let all missing instances of a group be placed, smallest first.
func (d *decision) Remedies(group string) []*insight.Remedy {
	g := reconcile.Find(d.job, group)
	if g == nil || d.missing(group) == 0 {
		return nil
	}
	if m := d.plan.Eval.FailedTGAllocs[group]; m != nil && m.NodePool == "" {
		return nil // the group waits for something other than capacity; no node was checked
	}
	s := &search{decision: d, group: g, ask: d.askOf(g), missing: d.missing(group)}
	s.runs = min(maxRuns, max(minRuns, workRows/(1+d.state.Fleet().Len()+placeRows*(s.missing+d.waiting()+d.live()))))
	s.unready()
	s.amounts()
	s.memoryNodes()
	s.ports()
	s.devices()
	s.constraints()
	s.permissions()
	s.drivers()
	s.repairs()
	s.otherLocations()
	s.otherJobs()
	s.count()
	if len(s.list) == 0 {
		s.combinations()
	}
	s.nodes()
	slices.SortStableFunc(s.list, func(a, b found) int { return cmp.Compare(a.cost, b.cost) })
	return seq.Map(s.list[:min(len(s.list), MaxRemedies)], func(f found) *insight.Remedy { return f.remedy })
}

// Remedies returns suggested fixes for each group that a plan could not place. s must be the state that the plan was made on.
func Remedies(s State, job *model.Job, plan *model.Plan, env sched.Env) map[string][]*insight.Remedy {
	d := newDecision(s, job, env)
	out := make(map[string][]*insight.Remedy)
	for group := range plan.Eval.FailedTGAllocs {
		out[group] = d.Remedies(group)
	}
	return out
}

// try reports whether the scheduler can place the group after the given steps. It returns false once the run limit
// is used up.
func (s *search) try(steps ...*insight.Step) bool {
	if s.runs <= 0 {
		return false
	}
	s.runs--
	return s.places(s.group.Name, steps)
}

func (s *search) add(cost float64, steps ...*insight.Step) {
	s.list = append(s.list, found{cost, insight.NewRemedy(true, steps...)})
}

// least returns the smallest n from 1 to limit for which ok is true, or 0 if there is none. ok must be monotonic.
func least(limit int, ok func(n int) bool) int {
	if limit < 1 || !ok(limit) {
		return 0
	}
	lo := 0
	hi := limit // invariant: ok is false for lo and true for hi
	for step := 1; lo+step < hi; step *= 2 {
		if ok(lo + step) {
			hi = lo + step
			break
		}
		lo += step
	}
	for hi-lo > 1 {
		if mid := (lo + hi) / 2; ok(mid) {
			hi = mid
		} else {
			lo = mid
		}
	}
	return hi
}

// shortestPrefix finds the smallest n for which changing the first n nodes lets the group fit, and adds that
// change as a remedy. step builds the change for a list of nodes.
func (s *search) shortestPrefix(nodes []*model.Node, cost float64, step func(nodes []*model.Node) *insight.Step) {
	n := least(min(len(nodes), maxNodes), func(n int) bool { return s.try(step(nodes[:n])) })
	if n > 0 {
		s.add(cost+0.01*float64(n), step(nodes[:n]))
	}
}

// maxNodes limits how many nodes one suggested change may name, since nobody would change more by hand.
const maxNodes = 100

// candidates returns the nodes that were rejected for the given kind of reason, and on which an instance would fit
// once the change function has modified them. They are sorted by the rank function, and then by most free memory.
func (s *search) candidates(kind string, change func(n *model.Node), rank func(n *model.Node) int) []*model.Node {
	var off []*model.Node
	b := s.board()
	b.Survey(s.ask, func(o place.Outcome) {
		if o.Kind == kind {
			off = append(off, o.Node)
		}
	})
	fits := make(map[string]place.Amounts)
	t := newTrial(s.state, s.job, nil)
	for _, n := range off {
		t.change(n.ID, change)
	}
	changed := *s.decision
	changed.state = t
	changed.board().Survey(s.ask, func(o place.Outcome) {
		if o.Kind == "" {
			fits[o.Node.ID] = o.Free
		}
	})
	off = slices.DeleteFunc(off, func(n *model.Node) bool { _, ok := fits[n.ID]; return !ok })
	slices.SortFunc(off, func(a, b *model.Node) int {
		return cmp.Or(cmp.Compare(rank(a), rank(b)), cmp.Compare(fits[b.ID].Memory, fits[a.ID].Memory), strings.Compare(a.ID, b.ID))
	})
	return off
}

// unready tests whether the group fits once nodes that accept no work are made ready again. It tries ineligible
// nodes first, then draining ones, then those that are down.
func (s *search) unready() {
	rank := func(n *model.Node) int {
		switch {
		case n.Status != model.NodeStatusReady:
			return 2
		case n.DrainStrategy != nil:
			return 1
		}
		return 0
	}
	nodes := s.candidates(place.NotReady, makeReady, rank)
	s.shortestPrefix(nodes, explain.CostReady, func(nodes []*model.Node) *insight.Step {
		step := &insight.Step{Do: insight.DoReady, Group: s.group.Name}
		for _, n := range nodes {
			step.Nodes, step.Names = append(step.Nodes, n.ID), append(step.Names, n.Name+" ("+unready(n)+")")
		}
		return step
	})
}

func unready(n *model.Node) string {
	switch {
	case n.Status != model.NodeStatusReady:
		return "it is " + n.Status
	case n.DrainStrategy != nil:
		return "it is being drained: wait until that is done, or call it off"
	}
	return "it is not eligible"
}

// drivers checks whether the group would fit if its missing drivers were enabled on some nodes.
func (s *search) drivers() {
	nodes := s.candidates(place.LacksDriver, func(n *model.Node) { addDrivers(n, s.job, s.group.Name) }, func(*model.Node) int { return 0 })
	nodes = slices.DeleteFunc(nodes, func(n *model.Node) bool { return n.DriverProblem(s.ask.Drivers) != "" })
	s.shortestPrefix(nodes, explain.CostDriver, func(nodes []*model.Node) *insight.Step {
		step := &insight.Step{Do: insight.DoDriver, Group: s.group.Name, What: strings.Join(insight.LackedDrivers(s.ask.Drivers, nodes...), ", ")}
		for _, n := range nodes {
			step.Nodes, step.Names = append(step.Nodes, n.ID), append(step.Names, n.Name)
		}
		return step
	})
}

// repairs checks whether the group would fit after repairing nodes that have a failed driver, a failed network or a shortage.
func (s *search) repairs() {
	problem := func(n *model.Node) string {
		return cmp.Or(n.DriverProblem(s.ask.Drivers), n.LacksNetwork(s.group.NamedNetwork()), n.Attributes[model.AttrNetworkProblem], n.Shortage())
	}
	var nodes []*model.Node
	for _, kind := range []string{place.LacksNetwork, place.LacksDriver, place.DiskFull, place.MemoryShort} {
		nodes = append(nodes, s.candidates(kind, func(n *model.Node) { repair(n, s.job, s.group.Name) }, func(*model.Node) int { return 0 })...)
	}
	nodes = slices.DeleteFunc(nodes, func(n *model.Node) bool { return problem(n) == "" })
	s.shortestPrefix(nodes, explain.CostDriver, func(nodes []*model.Node) *insight.Step {
		step := &insight.Step{Do: insight.DoRepair, Group: s.group.Name, What: problem(nodes[0])}
		for _, n := range nodes {
			step.Nodes, step.Names = append(step.Nodes, n.ID), append(step.Names, n.Name)
		}
		return step
	})
}

// memoryNodes checks whether the group would fit if a task's NUMA affinity were relaxed from "require" to "prefer".
func (s *search) memoryNodes() {
	for _, t := range s.group.Tasks {
		if t.Resources == nil || t.Resources.NUMA == nil || t.Resources.NUMA.Affinity != model.NUMARequire {
			continue
		}
		if step := (&insight.Step{Do: insight.DoMemoryNode, Group: s.group.Name, Task: t.Name}); s.try(step) {
			s.add(explain.CostMemoryNode, step)
		}
	}
}

// ports checks, for each static port, whether the group would fit if that port were dynamic.
func (s *search) ports() {
	for _, p := range s.ask.Ports {
		if p.Value == 0 {
			continue
		}
		step := &insight.Step{Do: insight.DoPort, Group: s.group.Name, What: p.Label, From: int64(p.Value)}
		if s.try(step) {
			s.add(explain.CostPort, step)
		}
	}
}

// devices checks whether the group would fit if it requested fewer devices, or none.
func (s *search) devices() {
	for _, t := range s.group.Tasks {
		if t.Resources == nil {
			continue
		}
		for i, d := range t.Resources.Devices {
			step := func(by int) *insight.Step {
				return &insight.Step{
					Do: insight.DoDevice, Group: s.group.Name, Task: t.Name, What: d.Name, Position: i + 1,
					From: int64(d.Count), To: int64(d.Count) - int64(by),
				}
			}
			if by := least(int(min(d.Count, math.MaxInt32)), func(n int) bool { return s.try(step(n)) }); by > 0 {
				s.add(explain.CostDevice+float64(by)/float64(d.Count), step(by))
			}
		}
	}
}

// otherLocations checks whether the group would fit in another datacenter or node pool.
func (s *search) otherLocations() {
	dcs, pools := make(map[string]bool), make(map[string]bool)
	s.board().Survey(s.ask, func(o place.Outcome) {
		switch o.Kind {
		case place.OutOfDatacenter:
			dcs[o.Node.Datacenter] = true
		case place.OutOfPool:
			pools[o.Node.NodePool] = true
		}
	})
	for _, dc := range sorted(dcs) {
		if step := (&insight.Step{Do: insight.DoDatacenter, Group: s.group.Name, What: dc}); s.try(step) {
			s.add(explain.CostDatacenter, step)
		}
	}
	for _, pool := range sorted(pools) {
		if step := (&insight.Step{Do: insight.DoPool, Group: s.group.Name, What: pool}); s.try(step) {
			s.add(explain.CostPool, step)
		}
	}
}

// maxAlternatives limits how many datacenters, pools or other jobs are tested.
const maxAlternatives = 8

func sorted(set map[string]bool) []string {
	out := seq.SortedKeys(set)
	return out[:min(len(out), maxAlternatives)]
}

// count finds the highest count for which there is room. It never suggests fewer than are running, so that no
// instance is stopped. Running instances whose index is below the new count stay, even if they could not be placed
// again today.
func (s *search) count() {
	if s.system() {
		s.avoid()
	}
	if s.group.Count < 2 || s.system() {
		return
	}
	step := func(less int) *insight.Step {
		return &insight.Step{Do: insight.DoCount, Group: s.group.Name, From: int64(s.group.Count), To: int64(s.group.Count - less)}
	}
	runs, names := s.settled()
	spare := s.group.Count - max(1, runs)
	less := least(spare, func(n int) bool { return s.try(step(n)) })
	if less == 0 && runs > 0 && names == runs {
		less = spare
	}
	if less > 0 {
		s.add(explain.CostCount+float64(less)/float64(s.group.Count), step(less))
	}
}

// settled returns how many up-to-date instances exist, and the lowest count that keeps all of their indexes. Both are 0 for an
// all-or-nothing group (a gang), because changing its count replaces all instances.
func (s *search) settled() (runs, names int) {
	for _, a := range s.allocs[s.group.Name] {
		if s.group.Gang == nil && a.ClientStatus != model.ClientUnknown && !reconcile.Changed(a.Job, s.job, s.group.Name) {
			runs = runs + 1
			names = max(names, a.Index()+1)
		}
	}
	return runs, names
}

// avoid tests adding a constraint that keeps a system job off the nodes on which it does not fit.
func (s *search) avoid() {
	step := &insight.Step{Do: insight.DoAvoid, Group: s.group.Name}
	s.board().Survey(s.ask, func(o place.Outcome) {
		if o.Kind == place.Exhausted {
			step.Nodes, step.Names = append(step.Nodes, o.Node.ID), append(step.Names, o.Node.Name)
		}
	})
	if n := len(step.Nodes); n > 0 && n <= maxNodes && s.try(step) {
		s.add(explain.CostAvoid, step)
	}
}

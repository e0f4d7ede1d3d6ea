// Package numa chooses the cores that tasks reserve, honouring their NUMA affinity. A NUMA node is also called a
// memory node here.
//
// Contract and invariants:
//
//   - A task that requires a single NUMA node gets all of its cores from one, or the whole assignment fails.
//   - A task that prefers a single NUMA node gets one if possible, and other cores otherwise.
//   - The same input gives the same assignment.
//
// Example:
//
//	nodes := numa.CoresByNode(node, reservable)
//	got := numa.Assign(nodes, reservable, used, numa.Asks(group)) // by ask; nil: does not fit
package numa

import (
	"cmp"
	"slices"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sched/place/inuse"
)

// maxTries limits the backtracking search. Groups have few tasks that reserve cores, and machines have few NUMA
// nodes.
const maxTries = 512

// Ask is the number of cores that a task reserves, and its NUMA affinity.
type Ask struct {
	Task     string
	Count    int
	Affinity string // one of model.NUMAAffinities
}

// Use is how many allocations hold a core.
type Use = inuse.Use[uint16]

// Asks returns the core requests of a group's tasks, or nil if no task has a NUMA affinity.
func Asks(g *model.TaskGroup) []Ask {
	var out []Ask
	cares := false
	for _, t := range g.Tasks {
		if t.Resources == nil || t.Resources.Cores <= 0 {
			continue
		}
		a := Ask{Task: t.Name, Count: t.Resources.Cores, Affinity: model.NUMANone}
		if numa := t.Resources.NUMA; numa != nil {
			a.Affinity = cmp.Or(numa.Affinity, model.NUMANone)
		}
		cares = cares || a.Affinity != model.NUMANone
		out = append(out, a)
	}
	if !cares {
		return nil
	}
	return out
}

// AtMost returns a copy of the tasks' core requests, each limited to n cores.
func AtMost(asks []Ask, n int) []Ask {
	if n <= 0 {
		return nil
	}
	out := slices.Clone(asks)
	for i := range out {
		out[i].Count = min(out[i].Count, n)
	}
	return out
}

// Require reports whether any of the core requests requires a single NUMA node.
func Require(asks []Ask) bool {
	return slices.ContainsFunc(asks, func(a Ask) bool { return a.Affinity == model.NUMARequire })
}

// CoresByNode groups a machine's reservable cores by NUMA node. It returns no groups for a machine that has several NUMA
// nodes but does not report which cores belong to which.
func CoresByNode(n *model.Node, reservable []uint16) [][]uint16 {
	apart, known := model.NUMANodes(n.Attributes)
	if known && apart == nil {
		return [][]uint16{reservable}
	}
	for i, list := range apart {
		apart[i] = slices.DeleteFunc(list, func(id uint16) bool { return !contains(reservable, id) })
	}
	return apart
}

// Satisfied reports whether, in the assigned resources, each task that requires a single NUMA node has all its cores on one.
func Satisfied(nodes [][]uint16, asks []Ask, grant *model.AllocatedResources) bool {
	for _, a := range asks {
		if a.Affinity != model.NUMARequire || grant == nil || grant.Tasks[a.Task] == nil {
			continue
		}
		t := grant.Tasks[a.Task]
		on := func(node []uint16) bool {
			return !slices.ContainsFunc(t.Cpu.ReservedCores, func(id uint16) bool { return !contains(node, id) })
		}
		if !slices.ContainsFunc(nodes, on) {
			return false
		}
	}
	return true
}

// Assign chooses free cores for each task's request. It returns nil if a required NUMA affinity cannot be met. The caller must
// have checked that enough cores are free in total.
//
// Requests that require a single NUMA node go first, largest first, each on the fullest node with enough cores. Requests that
// prefer one go next, and the rest take the lowest remaining cores.
func Assign(nodes [][]uint16, reservable []uint16, used []Use, asks []Ask) [][]uint16 {
	s := &search{asks: asks, got: make([][]uint16, len(asks)), order: make([]int, len(asks))}
	for _, node := range nodes {
		s.free = append(s.free, slices.DeleteFunc(slices.Clone(node), func(id uint16) bool { return inuse.Has(used, id) }))
	}
	for i := range s.order {
		s.order[i] = i
	}
	slices.SortStableFunc(s.order, func(i, j int) int {
		return cmp.Or(cmp.Compare(precedence(asks[i]), precedence(asks[j])), cmp.Compare(asks[j].Count, asks[i].Count))
	})
	if !s.required(0) {
		return nil
	}
	s.rest = slices.DeleteFunc(slices.Clone(reservable), func(id uint16) bool {
		return inuse.Has(used, id) || slices.ContainsFunc(s.got, func(got []uint16) bool { return contains(got, id) })
	})
	for _, k := range s.order {
		if a := asks[k]; a.Affinity != model.NUMARequire {
			s.got[k] = s.bestEffort(a)
		}
	}
	return s.got
}

func precedence(a Ask) int {
	switch a.Affinity {
	case model.NUMARequire:
		return 0
	case model.NUMAPrefer:
		return 1
	}
	return 2
}

// search is a backtracking search for the cores of one group.
type search struct {
	asks  []Ask
	order []int      // indexes into asks, in assignment order
	free  [][]uint16 // free cores, by NUMA node
	rest  []uint16   // cores left after the requests that require a single NUMA node
	got   [][]uint16 // assigned cores, by index into asks
	tries int
}

// required assigns cores to the requests that require a single NUMA node, starting at order[i].
func (s *search) required(i int) bool {
	if i == len(s.order) || s.asks[s.order[i]].Affinity != model.NUMARequire {
		return true
	}
	k := s.order[i]
	n := s.asks[k].Count
	for _, node := range s.fullest() {
		free := s.free[node]
		s.tries++
		if len(free) < n || s.tries > maxTries {
			continue
		}
		s.got[k], s.free[node] = free[:n:n], free[n:]
		if s.required(i + 1) {
			return true
		}
		s.got[k], s.free[node] = nil, free
	}
	return false
}

// fullest returns the indexes of the NUMA nodes, those with the fewest free cores first.
func (s *search) fullest() []int {
	out := make([]int, len(s.free))
	for i := range out {
		out[i] = i
	}
	slices.SortStableFunc(out, func(a, b int) int { return cmp.Compare(len(s.free[a]), len(s.free[b])) })
	return out
}

// bestEffort assigns cores to a task that does not require a single NUMA node. If the task prefers one, its cores come from as
// few NUMA nodes as possible. Without a preference it gets the lowest-numbered cores.
func (s *search) bestEffort(a Ask) []uint16 {
	var out []uint16
	take := func(list []uint16) {
		for _, id := range list {
			if len(out) < a.Count && contains(s.rest, id) && !contains(out, id) {
				out = append(out, id)
			}
		}
	}
	if a.Affinity == model.NUMAPrefer {
		nodes := s.fullest()
		if i := slices.IndexFunc(nodes, func(node int) bool { return len(s.free[node]) >= a.Count }); i >= 0 {
			take(s.free[nodes[i]])
		}
		slices.Reverse(nodes)
		for _, node := range nodes {
			take(s.free[node])
		}
	}
	take(s.rest)
	left := func(id uint16) bool { return contains(out, id) }
	s.rest = slices.DeleteFunc(s.rest, left)
	for i := range s.free {
		s.free[i] = slices.DeleteFunc(s.free[i], left)
	}
	slices.Sort(out)
	return out
}

// Lowest returns the n lowest free cores, for tasks without a NUMA affinity. The caller must have checked that
// enough are free.
func Lowest(reservable []uint16, used []Use, n int) []uint16 {
	out := make([]uint16, 0, n)
	for _, id := range reservable {
		if len(out) == n {
			break
		}
		if !inuse.Has(used, id) {
			out = append(out, id)
		}
	}
	return out
}

// InUse returns how many of the reservable cores are in use.
func InUse(reservable []uint16, used []Use) int {
	n := 0
	for _, u := range used {
		if contains(reservable, u.Key) {
			n++
		}
	}
	return n
}

func contains(list []uint16, id uint16) bool { return slices.Contains(list, id) }

// Package numa chooses which cores of a machine tasks reserve, also where one says on which
// memory (NUMA) nodes they are to be.
//
// Contract and invariants:
//
//   - Who requires one memory node gets all cores of one, or nothing is assigned at all.
//   - Who prefers one gets that where it is left, and other cores else.
//   - The same cores, uses and asks give the same choice.
//
// Example:
//
//	nodes := numa.Apart(node, reservable)
//	got := numa.Assign(nodes, reservable, used, numa.Asks(group)) // by ask; nil: does not fit
package numa

import (
	"cmp"
	"slices"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sched/place/held"
)

// maxTries bounds the search for memory nodes: groups have few tasks that reserve
// cores, and machines few such nodes.
const maxTries = 512

// Ask is the cores that a task reserves, and what it says of their memory nodes.
type Ask struct {
	Task     string
	Count    int
	Affinity string // one of model.NUMAAffinities
}

// Use is how many allocations hold a core.
type Use = held.Use[uint16]

// Asks are those of a group; nil when no task cares on which memory nodes they are.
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

// AtMost are asks for no more than n cores each.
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

// Require tells whether one of the asks requires one memory node.
func Require(asks []Ask) bool {
	return slices.ContainsFunc(asks, func(a Ask) bool { return a.Affinity == model.NUMARequire })
}

// Apart are those of a machine's cores that may be reserved, by memory node. Of a machine that
// has several and does not tell them apart, there are none.
func Apart(n *model.Node, reservable []uint16) [][]uint16 {
	apart, known := model.NUMANodes(n.Attributes)
	if known && apart == nil {
		return [][]uint16{reservable}
	}
	for i, list := range apart {
		apart[i] = slices.DeleteFunc(list, func(id uint16) bool { return !holds(reservable, id) })
	}
	return apart
}

// Together tells whether the cores of a grant are on memory nodes as the asks require.
func Together(nodes [][]uint16, asks []Ask, grant *model.AllocatedResources) bool {
	for _, a := range asks {
		if a.Affinity != model.NUMARequire || grant == nil || grant.Tasks[a.Task] == nil {
			continue
		}
		t := grant.Tasks[a.Task]
		on := func(node []uint16) bool {
			return !slices.ContainsFunc(t.Cpu.ReservedCores, func(id uint16) bool { return !holds(node, id) })
		}
		if !slices.ContainsFunc(nodes, on) {
			return false
		}
	}
	return true
}

// Assign chooses the cores of each ask among those that are free; nil when what is
// required of memory nodes cannot be had. There are enough free cores in all.
//
// Those that require one come first, the largest before, each on the fullest node that
// suffices; then those that prefer one; the rest takes the lowest that are left.
func Assign(nodes [][]uint16, reservable []uint16, used []Use, asks []Ask) [][]uint16 {
	s := &search{asks: asks, got: make([][]uint16, len(asks)), order: make([]int, len(asks))}
	for _, node := range nodes {
		s.free = append(s.free, slices.DeleteFunc(slices.Clone(node), func(id uint16) bool { return held.Has(used, id) }))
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
		return held.Has(used, id) || slices.ContainsFunc(s.got, func(got []uint16) bool { return holds(got, id) })
	})
	for _, k := range s.order {
		if a := asks[k]; a.Affinity != model.NUMARequire {
			s.got[k] = s.any(a)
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

// search is one for the cores of a group.
type search struct {
	asks  []Ask
	order []int      // of asks
	free  [][]uint16 // by memory node
	rest  []uint16   // free on any, after those that require one
	got   [][]uint16 // by ask
	tries int
}

// required meets the asks that require one memory node, from number i of order on.
func (s *search) required(i int) bool {
	if i == len(s.order) || s.asks[s.order[i]].Affinity != model.NUMARequire {
		return true
	}
	k := s.order[i]
	n := s.asks[k].Count
	for _, node := range s.fullest() {
		free := s.free[node]
		if s.tries++; len(free) < n || s.tries > maxTries {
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

// fullest are the memory nodes, those with the fewest free cores first.
func (s *search) fullest() []int {
	out := make([]int, len(s.free))
	for i := range out {
		out[i] = i
	}
	slices.SortStableFunc(out, func(a, b int) int { return cmp.Compare(len(s.free[a]), len(s.free[b])) })
	return out
}

// any takes cores for an ask that may have any: of one memory node if it prefers that and
// one has enough, else of as few as possible; without a preference the lowest.
func (s *search) any(a Ask) []uint16 {
	var out []uint16
	take := func(list []uint16) {
		for _, id := range list {
			if len(out) < a.Count && holds(s.rest, id) && !holds(out, id) {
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
	left := func(id uint16) bool { return holds(out, id) }
	s.rest = slices.DeleteFunc(s.rest, left)
	for i := range s.free {
		s.free[i] = slices.DeleteFunc(s.free[i], left)
	}
	slices.Sort(out)
	return out
}

// Lowest are the lowest n cores that are free, for tasks that do not care; there are enough.
func Lowest(reservable []uint16, used []Use, n int) []uint16 {
	out := make([]uint16, 0, n)
	for _, id := range reservable {
		if len(out) == n {
			break
		}
		if !held.Has(used, id) {
			out = append(out, id)
		}
	}
	return out
}

// InUse counts which of the cores are.
func InUse(reservable []uint16, used []Use) int {
	n := 0
	for _, u := range used {
		if holds(reservable, u.Key) {
			n++
		}
	}
	return n
}

func holds(list []uint16, id uint16) bool { return slices.Contains(list, id) }

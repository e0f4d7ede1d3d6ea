package outlook

// The simulation places the instances of a lost machine in one order. The real scheduler's workers may take another, so where room is
// short, it is open which instances get it.

import (
	"slices"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sched/place"
)

// size has an amount of processor time and one of memory.
type size [2]int64

func sizeOf(a *model.Allocation) size {
	d := place.DemandOf(a.AllocatedResources)
	return size{d.CPU, d.Memory}
}

func (s size) fitsIn(room size) bool { return s[0] <= room[0] && s[1] <= room[1] }

// roomOn returns what is free on each machine that can take instances.
func roomOn(snap *state.Snapshot, leaving nodeSet) (all []size) {
	for n := range snap.Nodes(state.Range{}) {
		if leaving[n.ID] || !isUp(n) || n.SchedulingEligibility == model.NodeIneligible || n.DrainStrategy != nil {
			continue
		}
		cpu, memory, _ := n.Allocatable()
		for a := range seq.Filter(snap.AllocsByNode(n.ID), func(a *model.Allocation) bool { return !a.Terminal() }) {
			taken := sizeOf(a)
			cpu, memory = cpu-taken[0], memory-taken[1]
		}
		all = append(all, size{cpu, memory})
	}
	return all
}

// markContested finds the groups for which there is room, unless the instances of others take that first.
func markContested(groups []group, s Scenario) {
	movers := func(g group) bool { return g.moving > 0 && !g.hasVolumes }
	if len(seq.Select(groups, movers)) < 2 {
		return
	}
	room := roomOn(s.Before, setOf(s.Lost, s.Drained))
	competes := func(g group) bool { return movers(g) && slices.ContainsFunc(room, g.size.fitsIn) }
	var total size
	for _, g := range seq.Select(groups, competes) {
		total = size{total[0] + g.moving*g.size[0], total[1] + g.moving*g.size[1]}
	}
	for i, g := range groups {
		groups[i].contested = competes(g) && (g.canBeBlocked(room, total, 0) || g.canBeBlocked(room, total, 1))
	}
}

// canBeBlocked reports whether the other groups of a total have enough of one resource to leave too little on every machine.
func (g group) canBeBlocked(room []size, total size, resource int) bool {
	others := total[resource] - g.moving*g.size[resource]
	for _, free := range room {
		if g.size.fitsIn(free) {
			others -= free[resource] - g.size[resource] + 1
		}
	}
	return others >= 0
}

package place

import (
	"cmp"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/model"
)

// Victim is an allocation of another job that may be preempted.
type Victim struct {
	Alloc    *model.Allocation
	Priority int // priority of the allocation's job
	// Limit is how many instances of the allocation's group can be preempted at once without more disruption than a drain would
	// cause. It is 0 if preempting one stops the others too, as in an all-or-nothing group.
	Limit int
	// Budgeted is set if the allocation counts towards a disruption budget. After it is preempted, the budget may
	// forbid preempting other instances of its group.
	Budgeted bool
}

// group returns a key that identifies the victim's group.
func (v *Victim) group() string {
	return v.Alloc.Namespace + "\x00" + v.Alloc.JobID + "\x00" + v.Alloc.TaskGroup
}

// Preemptor finds the nodes on which an instance fits if other allocations are preempted, and picks the least harmful
// one. It prefers the node whose highest victim priority is lowest, then the fewest victims beyond their group's
// Limit, then the fewest victims.
type Preemptor struct {
	k       *Checker
	victims func(nodeID string) []Victim
	rows    map[int32][]Victim // allocations to preempt, by node index; nil until computed
	seen    int                // how many node changes (Board.moved) the cache in rows reflects
	gone    map[string]int     // victims so far, by group
	taken   map[string]bool    // victims so far, by allocation id
}

// NewPreemptor returns a Preemptor. The victims function lists the allocations on a node that may be preempted.
func NewPreemptor(k *Checker, victims func(nodeID string) []Victim) *Preemptor {
	return &Preemptor{k: k, victims: victims, gone: make(map[string]int), taken: make(map[string]bool)}
}

// Preempt places an instance of the selector's group by preempting other allocations, and returns them. It returns
// nil if preemption helps on no node.
func (s *Selector) Preempt(y *Preemptor) (*Choice, []Victim) {
	row, victims := y.best()
	if victims == nil {
		return nil, nil
	}
	choice := y.take(row, victims)
	s.recount(row)
	s.refresh(row)
	s.exhaust(row)
	return choice, victims
}

// Forget discards the cached victims. Call it when the next instance is feasible on different nodes.
func (y *Preemptor) Forget() { y.rows = nil }

// PlaceOn places an instance on the given node by preempting allocations there.
func (y *Preemptor) PlaceOn(nodeID string) (*Choice, []Victim) {
	row, ok := y.k.board.fleet.row(nodeID)
	if !ok {
		return nil, nil
	}
	victims := y.victimsAt(row)
	if victims == nil {
		return nil, nil
	}
	return y.take(row, victims), victims
}

// take frees the preempted allocations' resources, and reserves them for an instance on that node.
func (y *Preemptor) take(row int32, victims []Victim) *Choice {
	for i := range victims {
		y.free(&victims[i], -1)
		y.gone[victims[i].group()]++
		y.taken[victims[i].Alloc.ID] = true
		if victims[i].Budgeted {
			y.rows = nil // a disruption budget changed, so recompute the victims of all nodes
		}
	}
	return y.k.board.take(row, y.k.ask)
}

// free releases (sign -1) or restores (sign 1) a preemption victim's resources. The victim belongs to another job, so this
// job's instance counts are not changed.
func (y *Preemptor) free(v *Victim, sign int64) {
	f := y.k.board.fleet
	f.book(v.Alloc.NodeID, f.demand(v.Alloc.AllocatedResources), sign)
}

// refresh recomputes the preemption victims of the nodes that have changed or were not examined yet. With a distinct_property
// it recomputes all nodes, because one placement can change the feasibility of many.
func (y *Preemptor) refresh() {
	moved := y.k.board.moved[y.seen:]
	y.seen += len(moved)
	if y.rows == nil || len(moved) > 0 && len(y.k.ask.distinct) > 0 {
		y.rows = make(map[int32][]Victim)
		moved = nil
		for row := range int32(y.k.board.fleet.rows()) {
			moved = append(moved, row)
		}
	}
	for _, row := range moved {
		if y.rows[row] = y.victimsAt(row); y.rows[row] == nil {
			delete(y.rows, row)
		}
	}
}

// best returns the node on which preemption does the least harm, and the allocations to preempt there.
func (y *Preemptor) best() (int32, []Victim) {
	y.refresh()
	found := int32(-1)
	least := harm{}
	for row, victims := range y.rows {
		if h := y.harm(row, victims); found < 0 || h.less(least) {
			found, least = row, h
		}
	}
	return found, y.rows[found]
}

// harm measures the cost of preempting the chosen allocations on one node. Its fields are compared in order.
type harm struct {
	priority int // highest priority among the victims
	beyond   int // number of victims beyond their group's Limit
	count    int
	sum      int // sum of the victims' priorities
	tie      uint64
}

func (y *Preemptor) harm(row int32, victims []Victim) harm {
	c, i := y.k.board.fleet.at(row)
	h := harm{count: len(victims), tie: mix(c.hash[i] ^ y.k.board.set.Ties)}
	for j := range victims {
		v := &victims[j]
		h.priority, h.sum = max(h.priority, v.Priority), h.sum+v.Priority
		here := 1
		for k := range j {
			if victims[k].group() == v.group() {
				here++
			}
		}
		if y.gone[v.group()]+here > v.Limit {
			h.beyond++
		}
	}
	return h
}

func (h harm) less(o harm) bool {
	return cmp.Or(cmp.Compare(h.priority, o.priority), cmp.Compare(h.beyond, o.beyond), cmp.Compare(h.count, o.count),
		cmp.Compare(h.sum, o.sum), cmp.Compare(h.tie, o.tie)) < 0
}

// victimsAt returns the allocations to preempt so that an instance fits on a node. It returns nil if the instance already fits,
// or would not fit even with preemption. It leaves the node's free resources unchanged.
func (y *Preemptor) victimsAt(row int32) []Victim {
	defer y.k.ignoreMeasured()()
	if y.k.checkRow(row).kind != kindExhausted {
		return nil
	}
	c, i := y.k.board.fleet.at(row)
	list := slices.DeleteFunc(y.victims(c.id[i]), func(v Victim) bool { return y.taken[v.Alloc.ID] })
	slices.SortFunc(list, func(a, b Victim) int {
		return cmp.Or(cmp.Compare(a.Priority, b.Priority), cmp.Compare(min(b.Limit, 1), min(a.Limit, 1)),
			-cmp.Compare(y.size(&a), y.size(&b)), strings.Compare(a.Alloc.ID, b.Alloc.ID))
	})
	n := 0
	for fits := false; n < len(list) && !fits; n++ {
		y.free(&list[n], -1)
		fits = y.k.checkRow(row).kind == kindFits
	}
	enough := y.k.checkRow(row).kind == kindFits
	going := list[:n]
	if enough {
		going = y.spare(row, going)
	}
	for j := range going {
		y.free(&going[j], 1)
	}
	if !enough {
		return nil
	}
	if one := y.singleVictim(row, list[:n]); one != nil && len(going) > 1 {
		return one
	}
	return going
}

// spare restores every freed victim that need not be preempted after all, highest priority first, and returns the
// rest.
func (y *Preemptor) spare(row int32, freed []Victim) []Victim {
	var going []Victim
	for j := len(freed) - 1; j >= 0; j-- {
		y.free(&freed[j], 1)
		if y.k.checkRow(row).kind != kindFits {
			y.free(&freed[j], -1)
			going = append(going, freed[j])
		}
	}
	return going
}

// singleVictim returns one allocation whose preemption alone makes room for the instance, or nil. It prefers the lowest
// priority, then the smallest size.
func (y *Preemptor) singleVictim(row int32, list []Victim) []Victim {
	var best *Victim
	for j := range list {
		v := &list[j]
		if best != nil &&
			cmp.Or(cmp.Compare(v.Priority, best.Priority), cmp.Compare(min(best.Limit, 1), min(v.Limit, 1)), cmp.Compare(y.size(v), y.size(best))) > 0 {
			continue
		}
		y.free(v, -1)
		if y.k.checkRow(row).kind == kindFits {
			best = v
		}
		y.free(v, 1)
	}
	if best == nil {
		return nil
	}
	return []Victim{*best}
}

// size returns the sum of a victim's share of its node's CPU and its share of the memory, in thousandths.
func (y *Preemptor) size(v *Victim) int64 {
	row, ok := y.k.board.fleet.row(v.Alloc.NodeID)
	if !ok {
		return 0
	}
	c, i := y.k.board.fleet.at(row)
	d := DemandOf(v.Alloc.AllocatedResources)
	return d.CPU*1000/max(1, c.cpu[i]) + d.Memory*1000/max(1, c.memory[i])
}

package sched

import (
	"cmp"
	"maps"
	"slices"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sched/disruption"
	"github.com/steppe-project/steppe/sched/place"
	"github.com/steppe-project/steppe/sched/reconcile"
)

// maxKeepers bounds the jobs that an evaluation names whose budgets are in its way: what
// changes of any of them has it look at all again.
const maxKeepers = 256

// stops ends what reconciliation wants ended whatever is placed. Of two instances of a name
// one is chosen, and may have to stay for its group's budget: that comes after the rest, which
// nobody chose and which counts.
func (p *process) stops(out *reconcile.Output) {
	chosen := make(map[string][]*reconcile.Stop)
	for i := range out.Stops {
		s := &out.Stops[i]
		if p.spares(s) {
			chosen[s.Alloc.TaskGroup] = append(chosen[s.Alloc.TaskGroup], s)
		} else {
			p.end(s)
		}
	}
	for _, group := range slices.Sorted(maps.Keys(chosen)) {
		kept := 0
		for _, s := range chosen[group] {
			switch {
			case !p.budgets.Keeps(s.Alloc):
				p.end(s)
				continue
			case s.Left:
				p.board.Restore(s.Alloc)
			}
			kept++
		}
		p.keep(group, kept)
	}
}

// end carries out a stop that brings no placement.
func (p *process) end(s *reconcile.Stop) {
	p.stop(s, s.Next)
	if !s.Keeps() && !s.Left {
		p.board.Free(s.Alloc)
	}
}

// spares tells whether a stop is one that a budget may hold: of an ordinal there is never a
// second instance.
func (p *process) spares(s *reconcile.Stop) bool {
	return reconcile.Chosen(s.Description) && !s.Alloc.IsStateful() && p.budgets.Of(s.Alloc.Namespace, s.Alloc.JobID, s.Alloc.TaskGroup) != nil
}

// keep notes that instances of a group do not leave because of its own budget.
func (p *process) keep(group string, n int) {
	if n == 0 {
		return
	}
	b := p.budgets.Of(p.job.Namespace, p.job.ID, group)
	p.held = true
	p.fails(group, &model.AllocationMetric{
		CoalescedFailures: n - 1, Waits: []string{b.Waits()}, Kept: []model.NamespacedID{{ID: p.job.ID, Namespace: p.job.Namespace}},
	})
}

// spared are those of a node's victims that their groups can spare: of each group the
// largest, as many as it has room for. Yielding and placing are one decision, and all victims
// of a group count together.
func (p *process) spared(list []place.Victim) []place.Victim {
	of := func(v *place.Victim) *disruption.Budget {
		return p.budgets.Of(v.Alloc.Namespace, v.Alloc.JobID, v.Alloc.TaskGroup)
	}
	left := make(map[*disruption.Budget]*disruption.Budget) // when those before are gone
	for i := range list {
		if b := of(&list[i]); b != nil && left[b] == nil {
			left[b] = b.Clone()
		}
	}
	if len(left) == 0 {
		return list
	}
	slices.SortFunc(list, func(a, b place.Victim) int {
		x, y := place.DemandOf(a.Alloc.AllocatedResources), place.DemandOf(b.Alloc.AllocatedResources)
		return cmp.Or(cmp.Compare(y.CPU+y.Memory, x.CPU+x.Memory), cmp.Compare(a.Alloc.ID, b.Alloc.ID))
	})
	out := list[:0]
	for _, v := range list {
		if b := left[of(&v)]; b != nil && b.Counts(v.Alloc.ID) {
			v.Budgeted = true
			if b.Keeps(v.Alloc) {
				p.keepers[model.NamespacedID{ID: v.Alloc.JobID, Namespace: v.Alloc.Namespace}] = true
				continue
			}
			b.Take(v.Alloc)
		}
		out = append(out, v)
	}
	return out
}

// kept are the other jobs whose budgets kept something from giving way.
func (p *process) kept() []model.NamespacedID {
	list := slices.SortedFunc(maps.Keys(p.keepers), func(a, b model.NamespacedID) int {
		return cmp.Or(cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.ID, b.ID))
	})
	return list[:min(len(list), maxKeepers)]
}

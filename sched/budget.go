package sched

import (
	"cmp"
	"maps"
	"slices"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sched/disruption"
	"github.com/steppe-project/steppe/sched/place"
	"github.com/steppe-project/steppe/sched/reconcile"
)

// maxBlockingJobs limits how many jobs an evaluation lists as blocking preemption with their disruption budgets. A
// change to any listed job makes the evaluation reconsider all of them.
const maxBlockingJobs = 256

// applyStops adds to the plan the stops that do not depend on a placement. Stops of duplicate instances come last:
// a disruption budget may forbid them, and the other stops, which are unavoidable, must be counted against the
// budget first.
func (p *process) applyStops(out *reconcile.Output) {
	chosen := make(map[string][]*reconcile.Stop)
	for i := range out.Stops {
		s := &out.Stops[i]
		if p.subjectToBudget(s) {
			chosen[s.Alloc.TaskGroup] = append(chosen[s.Alloc.TaskGroup], s)
		} else {
			p.applyStop(s)
		}
	}
	for _, group := range seq.SortedKeys(chosen) {
		kept := 0
		for _, s := range chosen[group] {
			switch {
			case !p.budgets.Protects(s.Alloc):
				p.applyStop(s)
				continue
			case s.Freed:
				p.board.Restore(s.Alloc)
			}
			kept++
		}
		p.blockedByBudget(group, kept)
	}
}

// applyStop adds a stop without a replacement to the plan, and frees its resources.
func (p *process) applyStop(s *reconcile.Stop) {
	p.stop(s, s.Next)
	if !s.MarksUnknown() && !s.Freed {
		p.board.Free(s.Alloc)
	}
}

// subjectToBudget reports whether a stop removes a duplicate instance, or one that has handed over, of a group with a disruption budget.
// Stateful groups are exempt, because two copies of a stateful instance must never run at once. A member that a drain's deadline
// would stop is not.
func (p *process) subjectToBudget(s *reconcile.Stop) bool {
	if n := p.state.Node(s.Alloc.NodeID); n != nil && s.Description == reconcile.DescMigrating && s.Alloc.IsMember() {
		return n.DrainStrategy.HeedsBudget(s.Alloc, p.env.Now)
	}
	twin := reconcile.IsDuplicate(s.Description) || s.Description == reconcile.DescMigrating && s.Next != ""
	return twin && !s.Alloc.IsStateful() && p.budgets.Of(s.Alloc.Namespace, s.Alloc.JobID, s.Alloc.TaskGroup) != nil
}

// blockedByBudget records in the evaluation that n instances of a group were not stopped because of its disruption
// budget.
func (p *process) blockedByBudget(group string, n int) {
	if n == 0 {
		return
	}
	b := p.budgets.Of(p.job.Namespace, p.job.ID, group)
	p.deferred = true
	p.recordFailure(group, &model.AllocationMetric{
		CoalescedFailures: n - 1, Waits: []string{b.WaitMessage()}, Kept: []model.NamespacedID{{ID: p.job.ID, Namespace: p.job.Namespace}},
	})
}

// withinBudgets filters a node's preemption candidates down to those that their disruption budgets allow,
// preferring the largest of each group. Victims of the same group are counted together, because they are preempted
// in one plan.
func (p *process) withinBudgets(list []place.Victim) []place.Victim {
	of := func(v *place.Victim) *disruption.Budget {
		return p.budgets.Of(v.Alloc.Namespace, v.Alloc.JobID, v.Alloc.TaskGroup)
	}
	left := make(map[*disruption.Budget]*disruption.Budget) // each budget after the candidates accepted so far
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
		if b := left[of(&v)]; b != nil && b.WasAvailable(v.Alloc.ID) {
			v.Budgeted = true
			if b.Protects(v.Alloc) {
				p.blockingJobs[model.NamespacedID{ID: v.Alloc.JobID, Namespace: v.Alloc.Namespace}] = true
				continue
			}
			b.Take(v.Alloc)
		}
		out = append(out, v)
	}
	return out
}

// blockingJobIDs returns the other jobs whose disruption budgets prevented a preemption.
func (p *process) blockingJobIDs() []model.NamespacedID {
	list := slices.SortedFunc(maps.Keys(p.blockingJobs), func(a, b model.NamespacedID) int {
		return cmp.Or(cmp.Compare(a.Namespace, b.Namespace), cmp.Compare(a.ID, b.ID))
	})
	return list[:min(len(list), maxBlockingJobs)]
}

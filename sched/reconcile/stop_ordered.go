package reconcile

import (
	"slices"

	"github.com/steppe-project/steppe/model"
)

// stopOrdered stops the allocations of an ordered group that is no longer wanted. The highest ordinal goes first,
// and the next one when that has ended or its shutdown time has run out.
func (r *reconciler) stopOrdered(allocs []*model.Allocation, description string) {
	top := -1
	for _, a := range allocs {
		top = max(top, a.Index())
		if a.Index() < 0 {
			r.end(a, description)
		}
	}
	byIndex := make([][]*model.Allocation, top+1)
	for _, a := range allocs {
		if i := a.Index(); i >= 0 && !a.ClientTerminal() {
			byIndex[i] = append(byIndex[i], a)
		}
	}
	for i := top; i >= 0; i-- {
		wait := false
		for _, a := range byIndex[i] {
			told := a.ServerTerminal()
			if at := r.goneAt(a); at.After(r.in.Now) {
				r.reevaluateAt(at)
			}
			r.end(a, description)
			switch {
			case r.lost(a) != "" && !r.defersLoss(a):
			case !told:
				wait = true
				r.reevaluateAt(r.in.Now.Add(groupOf(a, &model.TaskGroup{Name: a.TaskGroup}).EndWithin()))
			default:
				wait = r.awaitStop(a) || wait
			}
		}
		if wait {
			return
		}
	}
}

// ordered reports whether a group's instances are stopped one at a time. The current job version decides. If the group is not
// stateful there, it is ordered if any still-running version says so.
func (r *reconciler) ordered(group string, allocs []*model.Allocation) bool {
	if c := r.in.Job.Stateful(group); c != nil {
		return c.Ordered
	}
	return slices.ContainsFunc(allocs, func(a *model.Allocation) bool {
		c := a.Job.Stateful(group)
		return c != nil && c.Ordered && !a.ClientTerminal()
	})
}

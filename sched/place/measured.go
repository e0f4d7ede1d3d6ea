package place

import "github.com/steppe-project/steppe/model"

// An instance without a size of its own counts as the memory that it was found to use. That keeps other work off its node, and
// itself off a node that is too full. It never causes a preemption, and keeps no instance from the node where it has run.

// AsMeasured returns the requirements with the memory of the group's largest instance. allocs are those of its job.
func (a *Ask) AsMeasured(allocs []*model.Allocation) *Ask {
	if !a.unsized {
		return a
	}
	var most int64
	for index, newest := range NewestByIndex(allocs, a.Group.Name) {
		if index < a.Group.Count {
			most = max(most, newest.MeasuredMB())
		}
	}
	next := *a
	next.Memory, next.measured = a.Memory-a.measured+most, most
	return &next
}

// NewestByIndex returns the newest allocation of each instance of a group.
func NewestByIndex(allocs []*model.Allocation, group string) map[int]*model.Allocation {
	newest := map[int]*model.Allocation{}
	for _, a := range allocs {
		if a.TaskGroup != group {
			continue
		}
		index := a.Index()
		if known := newest[index]; known == nil || a.CreateIndex > known.CreateIndex {
			newest[index] = a
		}
	}
	return newest
}

// PreferByReservation is Prefer for an instance that has run on the node. Only reservations count.
func (s *Selector) PreferByReservation(nodeID string) *Choice {
	row, known := s.board.fleet.row(nodeID)
	restore := s.ignoreMeasured()
	fits := known && int(row) < len(s.instances) && s.checkRow(row).kind == kindFits
	restore()
	if !fits {
		return nil
	}
	return s.book(row)
}

// ignoreMeasured has the checker go by reservations until the returned function is called.
func (k *Checker) ignoreMeasured() (restore func()) {
	before := k.need.byReservation
	k.need.byReservation = true
	return func() { k.need.byReservation = before }
}

func (s *Selector) spreads() bool { return s.board.set.Spread || s.ask.unsized }

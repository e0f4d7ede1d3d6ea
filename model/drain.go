package model

import (
	"time"
)

// Statuses of DrainMetadata.
const (
	DrainStatusDraining = "draining"
	DrainStatusComplete = "complete"
	DrainStatusCanceled = "canceled"
)

// Forced reports whether the drain's deadline has passed. The remaining allocations are then stopped
// even without a replacement. A negative deadline forces at once, and zero never does.
func (d *DrainStrategy) Forced(now time.Time) bool {
	return d.Deadline < 0 || d.Deadline > 0 && !now.Before(d.ForceDeadline)
}

// HeedsBudget reports whether a drain, which may be nil, stops an allocation only as its disruption budget allows. For a member of a
// group that replicates itself, that goes on after the deadline, unless the drain was forced from its start.
func (d *DrainStrategy) HeedsBudget(a *Allocation, now time.Time) bool {
	return d != nil && (!d.Forced(now) || d.Deadline > 0 && a.IsMember())
}

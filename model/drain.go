// This file holds the rules of draining a node that servers and clients go by. It
// is part of the model: pure.
//
// Contract: a drain is forced from its deadline on, for good; one without a deadline
// never is.
//
// Example:
//
//	if Forced(node.DrainStrategy, now) { ... }

package model

import (
	"time"
)

// Statuses of model.DrainMetadata.
const (
	DrainStatusDraining = "draining"
	DrainStatusComplete = "complete"
	DrainStatusCanceled = "canceled"
)

// Forced tells whether the time to leave by itself is over: what is still there is
// stopped whether it has a place elsewhere or not.
func (d *DrainStrategy) Forced(now time.Time) bool {
	return d.Deadline < 0 || d.Deadline > 0 && !now.Before(d.ForceDeadline)
}

// Migrating tells whether somebody asked for an allocation to go on elsewhere: a drain, or an
// operator.
func (a *Allocation) Migrating() bool {
	return a.DesiredTransition.Migrate != nil && *a.DesiredTransition.Migrate
}

package watch

import (
	"github.com/steppe-project/steppe/model"
)

// Emptied reports whether a change to a node marks its drain as complete.
func Emptied(before, after *model.Node) bool {
	return before != nil && before.DrainStrategy != nil && after.DrainStrategy == nil && after.LastDrain.Status == model.DrainStatusComplete
}

// MayStay reports whether an allocation may still run after its node's drain is complete: it belongs to a system
// job that the drain ignores, was marked lost while the node was away, or is unknown to the state.
func MayStay(a *model.Allocation, before *model.Node) bool {
	return a == nil || a.ClientStatus == model.ClientLost || before.DrainStrategy.IgnoreSystemJobs && System(a)
}

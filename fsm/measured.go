package fsm

import (
	"slices"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
)

// RecordMeasured sets the memory that instances count as beyond their reservations. Their nodes have nothing to do. No value.
type RecordMeasured struct{ Allocs []Measured }

// Measured is a value of model.AllocatedSharedResources.MeasuredMB.
type Measured struct {
	AllocID string
	MB      int64
}

func (*RecordMeasured) needsNewestLevel() bool { return true }

func (c *RecordMeasured) apply(x *tx) (result, error) {
	for _, m := range c.Allocs {
		if a := x.Alloc(m.AllocID); a != nil && !a.Terminal() {
			x.putMeasured(a, max(0, m.MB))
		}
	}
	return nil, nil
}

func (x *tx) putMeasured(a *model.Allocation, mb int64) {
	if a.AllocatedResources == nil || a.MeasuredMB() == mb {
		return
	}
	next := *a
	next.AllocatedResources = new(*a.AllocatedResources)
	next.AllocatedResources.Shared.MeasuredMB, next.ModifyIndex = mb, x.index
	x.Put(&next)
}

// DropMeasured removes those figures, because the previous release does not know them. No value.
type DropMeasured struct{}

func (*DropMeasured) needsNewestLevel() bool { return true }

func (*DropMeasured) apply(x *tx) (result, error) {
	for _, a := range slices.Collect(x.Allocs(state.Range{})) {
		x.putMeasured(a, 0)
	}
	return nil, nil
}

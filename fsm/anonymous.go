package fsm

import (
	"slices"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

func (c *UpdateAllocs) needsNewestLevel() bool {
	return slices.ContainsFunc(c.Updates, func(up *model.AllocUpdate) bool { return up != nil && up.HasAnonymousVolumes() })
}

// DropAnonymousVolumes removes the paths of anonymous volumes from all allocations, because the previous release does not know them.
// No value.
type DropAnonymousVolumes struct{}

func (*DropAnonymousVolumes) needsNewestLevel() bool { return true }

func (*DropAnonymousVolumes) apply(x *tx) (result, error) {
	for _, a := range slices.Collect(seq.Filter(x.Allocs(state.Range{}), (*model.Allocation).HasAnonymousVolumes)) {
		next := *a
		next.TaskStates = model.WithoutAnonymousVolumes(a.TaskStates)
		x.Put(&next)
	}
	return nil, nil
}

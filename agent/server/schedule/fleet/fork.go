package fleet

import (
	"slices"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/sched/place"
)

// NewOn returns a View of a store that is a private, writable copy of basis's snapshot. It reuses basis's index of nodes
// instead of reading the whole state.
func NewOn(fork *state.Store, basis *Basis) *View {
	v := &View{store: fork, reserved: make(map[string]reservation)}
	v.snap, v.sub = fork.Subscribe(tables...)
	v.fleet = basis.fleet.Fork()
	return v
}

// AllNodes are all nodes, by id.
func (b *Basis) AllNodes() []*model.Node { return slices.Collect(b.Snapshot.Nodes(state.Range{})) }

// Of builds the scheduler's index of nodes from a snapshot. It reads all nodes and allocations.
func Of(snap *state.Snapshot) *place.Fleet {
	f := place.NewFleet()
	for n := range snap.Nodes(state.Range{}) {
		f.UpsertNode(n)
	}
	for a := range snap.Allocs(state.Range{}) {
		f.UpsertAlloc(nil, a)
	}
	f.SetIndex(snap.Index())
	return f
}

// Follow applies a change of a node or an allocation to f.
func Follow(f *place.Fleet, c *state.Change) {
	switch c.Table {
	case state.TableNodes:
		if n, ok := c.After.(*model.Node); ok {
			f.UpsertNode(n)
		} else {
			f.DeleteNode(c.Key)
		}
	case state.TableAllocs:
		before, after := state.Rows[model.Allocation](c)
		f.UpsertAlloc(before, after)
	}
}

// NewBasis combines a snapshot with an index of nodes that the caller keeps current with Follow. The result lacks the resources
// reserved by uncommitted plans, so it suits only callers that suggest moves and leave the decision to the scheduler.
func NewBasis(snap *state.Snapshot, f *place.Fleet) *Basis {
	basis := &Basis{Snapshot: snap, fleet: f.Fork()}
	basis.fleet.SetPods(basis)
	return basis
}

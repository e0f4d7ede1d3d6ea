package place

import (
	"maps"
	"math/rand/v2"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/claims"
	"github.com/steppe-project/steppe/sched/place/rank"
)

// Settings configure how the scheduler chooses nodes and assigns resources.
type Settings struct {
	Seed uint64
	// Ties is the seed for breaking ties between nodes with equal scores.
	Ties uint64
	// Spread prefers empty nodes. Without it, full nodes are preferred (bin packing).
	Spread bool
	// Oversubscribe grants memory_max. Without it, no task may use more memory than was reserved for it.
	Oversubscribe bool
	// CapMemory is set where the namespace or the node pool forbids oversubscription. A memory
	// limit in a task's config is then capped too.
	CapMemory bool
	// MapsUsers is set if the namespace puts the job's containers into user namespaces.
	MapsUsers bool
	// HeldClasses are the node classes that take no new instance, because their free room is kept for other work.
	HeldClasses map[string]bool
	// Memory holds buffers that successive scheduling decisions reuse. If it is nil, new ones are allocated.
	Memory *rank.Pool
}

// Board is a private copy of the Fleet (the index of all nodes and their free resources) on which the scheduler
// tries out the placements of one job. It also tracks where the job's instances are. It is not safe for concurrent
// use.
type Board struct {
	fleet  *Fleet
	set    Settings
	rng    *rand.Rand
	job    map[int32]int32            // number of the job's instances on each node, by node index
	groups map[string]map[int32]int32 // number of each group's instances, by row
	watch  []*Checker                 // checkers whose distinct_property counts must follow each placement
	moved  []int32                    // log of the nodes (by index) whose instance count changed

	claims    *claims.Ledger
	claimants map[string]bool // names of the instances that have volumes
	nodePorts map[int]bool    // loaded when a group first asks for a port
}

// NewBoard returns a scratch view of the nodes for trying out placements. It takes ownership of fork, which must be a private
// copy made by Fleet.Fork.
func NewBoard(fork *Fleet, set Settings) *Board {
	return &Board{
		fleet: fork, set: set, rng: newRand(set.Seed),
		job: make(map[int32]int32), groups: make(map[string]map[int32]int32),
	}
}

// Fork returns an independent copy of the board. Checkers and selectors created from b do not see changes to the
// copy.
func (b *Board) Fork() *Board {
	f := &Board{fleet: b.fleet.Fork(), set: b.set, rng: b.rng, job: maps.Clone(b.job), groups: make(map[string]map[int32]int32, len(b.groups))}
	f.claims, f.claimants = b.claims.Clone(), maps.Clone(b.claimants)
	for name, rows := range b.groups {
		f.groups[name] = maps.Clone(rows)
	}
	return f
}

// Fleet returns the index of all nodes, including the tentative placements made so far. Copy it with Fork before changing it.
func (b *Board) Fleet() *Fleet { return b.fleet }

// Node returns the node with the given id, or nil. This is faster than a lookup in the state store.
func (b *Board) Node(id string) *model.Node {
	if row, ok := b.fleet.row(id); ok {
		if c, i := b.fleet.at(row); c.info[i] != nil {
			return c.info[i].node
		}
	}
	return nil
}

// stamp identifies a revision of a Board (the scheduler's scratch view of the nodes), to detect changes. The zero value matches no revision.
type stamp struct{ writes, moves int }

func (b *Board) stamp() stamp { return stamp{b.fleet.writes, 1 + len(b.moved)} }

// Add records where an existing instance of the job runs. Its resources must already be counted as used on its node. Terminal
// allocations are ignored.
func (b *Board) Add(a *model.Allocation) {
	if a.Terminal() {
		return
	}
	if row, ok := b.fleet.row(a.NodeID); ok {
		b.countInstance(row, a.TaskGroup, 1)
	}
	if len(a.Volumes) > 0 {
		b.addClaimant(a.Name)
	}
}

// Free releases the resources and volume claims of one of the job's instances that is going to be stopped.
func (b *Board) Free(a *model.Allocation) { b.adjust(a, -1) }

// Restore undoes Free.
func (b *Board) Restore(a *model.Allocation) { b.adjust(a, 1) }

// FreeOther releases the resources of an allocation of another job.
func (b *Board) FreeOther(a *model.Allocation) {
	if !a.Terminal() {
		b.fleet.book(a.NodeID, b.fleet.demand(a.AllocatedResources), -1)
	}
}

func (b *Board) adjust(a *model.Allocation, sign int32) {
	if a.Terminal() {
		return
	}
	if row, ok := b.fleet.row(a.NodeID); ok {
		b.countInstance(row, a.TaskGroup, sign)
	}
	if len(a.Volumes) > 0 && b.ledger() != nil {
		b.claims.Free(a.ID, sign < 0)
	}
	b.fleet.book(a.NodeID, b.fleet.demand(a.AllocatedResources), int64(sign))
}

// countInstance adds sign (1 or -1) to the number of a group's instances on a node.
func (b *Board) countInstance(row int32, group string, sign int32) {
	rows := b.groups[group]
	if rows == nil {
		rows = make(map[int32]int32)
		b.groups[group] = rows
	}
	add(rows, row, sign)
	add(b.job, row, sign)
	b.moved = append(b.moved, row)
	for _, k := range b.watch {
		k.countInstance(row, group, sign)
	}
}

func add(rows map[int32]int32, row, sign int32) {
	rows[row] += sign
	if rows[row] <= 0 {
		delete(rows, row)
	}
}

// take reserves resources for one instance on a node. The caller must have checked that it fits.
func (b *Board) take(row int32, a *Ask) *Choice {
	c, i := b.fleet.at(row)
	choice := &Choice{NodeID: c.id[i], Resources: b.grant(row, a)}
	if choice.Resources != nil {
		b.fleet.bookRow(row, b.fleet.demand(choice.Resources), 1)
	} else {
		d := Demand{CPU: a.CPU, Memory: a.Memory, Disk: a.Disk, Measured: a.measured}
		b.fleet.bookRow(row, &d, 1)
	}
	b.countInstance(row, a.Group.Name, 1)
	b.claim(a, c.info[i].node)
	return choice
}

// Shared returns one AllocatedResources value that all instances of a group can share. It returns nil if each
// instance needs its own, because it is assigned specific ports, cores or devices.
func (b *Board) Shared(a *Ask) *model.AllocatedResources {
	if a.needsOwnGrant() {
		return nil
	}
	return b.newGrant(a, nil)
}

// Book records a placement whose resources are already assigned. It is used to verify a plan.
func (b *Board) Book(nodeID, group string, grant *model.AllocatedResources) {
	row := b.fleet.ensure(nodeID)
	b.fleet.bookRow(row, b.fleet.demand(grant), 1)
	b.countInstance(row, group, 1)
}

// Choice is the node chosen for an instance. Resources is nil if the instance uses the value from Board.Shared.
type Choice struct {
	NodeID    string
	Resources *model.AllocatedResources
}

package place

import (
	"maps"
	"slices"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/claims"
	"github.com/steppe-project/steppe/sched/place/class"
	"github.com/steppe-project/steppe/sched/place/device"
	"github.com/steppe-project/steppe/sched/place/inuse"
)

const (
	// chunkRows is the number of nodes in a chunk, the unit of copy-on-write. It is small enough that changing one node copies
	// little, and large enough that cloning the whole index copies few pointers.
	chunkRows = 32
	// idShards is the number of shards in the index of node ids, so that adding a node copies only one small shard.
	idShards = 256
)

// Fleet is a columnar view of all nodes at one log index: their total and free resources, ports, cores, class and
// readiness. Each node id has a row, which is kept as long as the node has allocations, even if the node itself was
// deleted.
type Fleet struct {
	index  uint64
	edit   *owner // copy-on-write tag: chunks that carry it can be modified in place
	owns   bool   // whether any chunk is marked with edit
	chunks []*chunk
	last   int // number of rows of the last chunk that were ever used
	ids    [idShards]*shard
	free   []int32 // unused rows; never modified in place
	nodes  int
	writes int // counts modifications, so that cached results can be invalidated

	cachedGrant  *model.AllocatedResources // the resources whose Demand is cached in the next field
	cachedDemand Demand

	volumes  claims.State
	services NodePorts
	pods     Pods
}

// NodePorts returns the ports that services reserve on every node.
type NodePorts interface{ NodePorts() map[int]bool }

// SetNodePorts sets where to read the services' node ports, so that they are never assigned as dynamic ports. The source must
// be the state at the same log index as the Fleet. Conflicts with static ports are rejected earlier, at job submission.
func (f *Fleet) SetNodePorts(s NodePorts) { f.services = s }

// owner is a copy-on-write tag whose address identifies one Fleet. It must not be an empty struct, because pointers to
// zero-size values may be equal.
type owner struct{ _ byte }

// chunk stores the data of chunkRows nodes, with one array per field. Fields that placements change are stored inline. The
// nodes' own data changes far less often, so it is copied separately. Slices in a chunk are replaced, never modified, so a
// shallow copy is enough.
type chunk struct {
	owner *owner
	*nodeColumns
	// Free resources. They are negative if the node is overcommitted.
	freeCPU    [chunkRows]int64
	freeMemory [chunkRows]int64
	freeDisk   [chunkRows]int64
	measured   [chunkRows]int64 // the memory that counts as taken, although nobody has reserved it
	allocs     [chunkRows]int32
	exclusive  [chunkRows]*exclusive // nil if none are in use
}

// nodeColumns are the columns of a chunk that only change when a node does.
type nodeColumns struct {
	owner   *owner
	id      [chunkRows]string
	hash    [chunkRows]uint64 // hash of the node ID
	info    [chunkRows]*nodeInfo
	class   [chunkRows]class.Name // stored here because every check reads it
	unready [chunkRows]string     // why the node accepts no new work, or ""
	limit   [chunkRows]int        // maximum number of allocations; 0 for no limit
	cpu     [chunkRows]int64      // total MHz, less what the node reserves for itself
	memory  [chunkRows]int64      // MB
	disk    [chunkRows]int64      // MB
}

// ports returns the ports in use on one node of the chunk.
func (c *chunk) ports(i int) []inuse.Port {
	if c.exclusive[i] == nil {
		return nil
	}
	return c.exclusive[i].ports
}

func (c *chunk) cores(i int) []coreUse {
	if c.exclusive[i] == nil {
		return nil
	}
	return c.exclusive[i].cores
}

func (c *chunk) devices(i int) []device.Use {
	if c.exclusive[i] == nil {
		return nil
	}
	return c.exclusive[i].devices
}

type shard struct {
	owner *owner
	rows  map[string]int32
}

// NewFleet makes an empty fleet.
func NewFleet() *Fleet { return &Fleet{edit: new(owner)} }

// Index returns the log index that was last passed to SetIndex.
func (f *Fleet) Index() uint64 { return f.index }

// SetIndex records the index of the newest log entry that the fleet reflects.
func (f *Fleet) SetIndex(index uint64) { f.index = index }

// Len returns the number of nodes.
func (f *Fleet) Len() int { return f.nodes }

// Fork returns a fleet that shares everything until one of the two is written
// to. The cost is that of copying one pointer for every 32 nodes.
func (f *Fleet) Fork() *Fleet {
	if f.owns {
		f.edit, f.owns = new(owner), false
	}
	fork := *f
	fork.edit = new(owner)
	fork.chunks = slices.Clone(f.chunks)
	return &fork
}

// UpsertNode adds a node or updates it.
func (f *Fleet) UpsertNode(n *model.Node) {
	row := f.ensure(n.ID)
	c, i := f.writeNode(row)
	if c.info[i] == nil {
		f.nodes++
	}
	c.info[i] = newNodeInfo(n)
	computed := n.ComputedClass
	if computed == "" {
		computed = class.Computed(n)
	}
	c.class[i] = class.NameOf(computed)
	c.unready[i], c.limit[i] = "", n.NodeMaxAllocs
	if !n.Ready() {
		c.unready[i] = unreadyText(n)
	}
	cpu, memory, disk := n.Allocatable()
	c.freeCPU[i] += cpu - c.cpu[i]
	c.freeMemory[i] += memory - c.memory[i]
	c.freeDisk[i] += disk - c.disk[i]
	c.cpu[i] = cpu
	c.memory[i] = memory
	c.disk[i] = disk
}

// DeleteNode removes a node. The resources used by its allocations remain counted.
func (f *Fleet) DeleteNode(id string) {
	row, ok := f.row(id)
	if !ok {
		return
	}
	c, i := f.writeNode(row)
	if c.info[i] == nil {
		return
	}
	f.nodes--
	c.freeCPU[i] -= c.cpu[i]
	c.freeMemory[i] -= c.memory[i]
	c.freeDisk[i] -= c.disk[i]
	c.cpu[i], c.memory[i], c.disk[i] = 0, 0, 0
	c.info[i] = nil
	c.class[i] = class.Name{}
	c.unready[i] = ""
	c.limit[i] = 0
	f.release(row)
}

// UpsertAlloc applies a change to an allocation. before is nil for a new allocation, and after is nil for a deleted
// one. Terminal allocations use no resources.
func (f *Fleet) UpsertAlloc(before, after *model.Allocation) {
	had := before != nil && !before.Terminal()
	has := after != nil && !after.Terminal()
	if had && has && before.NodeID == after.NodeID && before.AllocatedResources == after.AllocatedResources {
		return
	}
	if had {
		f.book(before.NodeID, f.demand(before.AllocatedResources), -1)
	}
	if has {
		f.book(after.NodeID, f.demand(after.AllocatedResources), 1)
	}
}

// Place counts the given resources as used on a node, as if an allocation had them.
func (f *Fleet) Place(nodeID string, grant *model.AllocatedResources) {
	f.book(nodeID, f.demand(grant), 1)
}

// Remove releases resources that were counted by Place or for an allocation.
func (f *Fleet) Remove(nodeID string, grant *model.AllocatedResources) {
	f.book(nodeID, f.demand(grant), -1)
}

// demand returns the totals of an allocation's assigned resources. It caches the last result, since these values are immutable
// and shared by many allocations.
func (f *Fleet) demand(grant *model.AllocatedResources) *Demand {
	if grant == nil || grant != f.cachedGrant {
		f.cachedGrant, f.cachedDemand = grant, DemandOf(grant)
	}
	return &f.cachedDemand
}

func (f *Fleet) book(nodeID string, d *Demand, sign int64) { f.bookRow(f.ensure(nodeID), d, sign) }

func (f *Fleet) bookRow(row int32, d *Demand, sign int64) {
	c, i := f.write(row)
	c.freeCPU[i] -= sign * d.CPU
	c.freeMemory[i] -= sign * d.Memory
	c.freeDisk[i] -= sign * d.Disk
	c.measured[i] += sign * d.Measured
	c.allocs[i] += int32(sign)
	if len(d.Ports) > 0 || len(d.Cores) > 0 || len(d.Devices) > 0 {
		c.exclusive[i] = bookExclusive(c.exclusive[i], d, int(sign))
	}
	if sign < 0 {
		f.release(row)
	}
}

// row finds the row of a node id.
func (f *Fleet) row(id string) (int32, bool) {
	s := f.ids[shardOf(id)]
	if s == nil {
		return 0, false
	}
	row, ok := s.rows[id]
	return row, ok
}

// ensure finds the row of a node id, or makes one.
func (f *Fleet) ensure(id string) int32 {
	if row, ok := f.row(id); ok {
		return row
	}
	var row int32
	if n := len(f.free); n > 0 {
		row, f.free = f.free[n-1], f.free[:n-1:n-1]
	} else {
		row = int32(f.rows())
		if f.last == chunkRows || len(f.chunks) == 0 {
			f.chunks, f.last = append(f.chunks, &chunk{owner: f.edit, nodeColumns: &nodeColumns{owner: f.edit}}), 0
		}
		f.last++
	}
	f.writeShard(id)[id] = row
	c, i := f.writeNode(row)
	c.id[i], c.hash[i] = id, hashID(id)
	return row
}

// release frees a row if neither a node nor any allocation uses it.
func (f *Fleet) release(row int32) {
	c, i := f.at(row)
	if c.info[i] != nil || c.allocs[i] != 0 {
		return
	}
	c, i = f.writeNode(row)
	delete(f.writeShard(c.id[i]), c.id[i])
	c.id[i], c.hash[i] = "", 0
	c.freeCPU[i], c.freeMemory[i], c.freeDisk[i], c.measured[i] = 0, 0, 0, 0
	c.exclusive[i] = nil
	f.free = append(f.free[:len(f.free):len(f.free)], row)
}

// rows returns one more than the highest row.
func (f *Fleet) rows() int {
	if len(f.chunks) == 0 {
		return 0
	}
	return (len(f.chunks)-1)*chunkRows + f.last
}

func (f *Fleet) at(row int32) (*chunk, int) {
	return f.chunks[row/chunkRows], int(row % chunkRows)
}

// writeNode is like write, but also makes the row's node columns writable.
func (f *Fleet) writeNode(row int32) (*chunk, int) {
	c, i := f.write(row)
	if c.nodeColumns.owner != f.edit {
		copied := *c.nodeColumns
		copied.owner = f.edit
		c.nodeColumns = &copied
	}
	return c, i
}

// write returns a writable version of the chunk that holds a node's row, copying it first if another Fleet shares it.
func (f *Fleet) write(row int32) (*chunk, int) {
	n := row / chunkRows
	c := f.chunks[n]
	if c.owner != f.edit {
		copied := *c
		copied.owner = f.edit
		c = &copied
		f.chunks[n] = c
	}
	f.owns = true
	f.writes++
	return c, int(row % chunkRows)
}

func (f *Fleet) writeShard(id string) map[string]int32 {
	at := shardOf(id)
	s := f.ids[at]
	if s == nil || s.owner != f.edit {
		next := &shard{owner: f.edit, rows: make(map[string]int32)}
		if s != nil {
			maps.Copy(next.rows, s.rows)
		}
		f.ids[at], s = next, next
	}
	f.owns = true
	return s.rows
}

// shardOf returns the shard of a node id. It uses the last two characters, in which both random and sequential ids
// differ. The factor 19 maps most pairs of decimal or hexadecimal digits to different shards.
func shardOf(id string) int {
	if len(id) < 2 {
		return 0
	}
	return (int(id[len(id)-1]) + 19*int(id[len(id)-2])) % idShards
}

// hashID is FNV-1a with a final mix, so that it is evenly distributed and the same on every machine.
func hashID(id string) uint64 {
	h := uint64(14695981039346656037)
	for i := range len(id) {
		h = (h ^ uint64(id[i])) * 1099511628211
	}
	return mix(h)
}

// mix is the finalizer of splitmix64 (Steele, Lea, Flood 2014).
func mix(z uint64) uint64 {
	z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return z ^ z>>31
}

package state

import (
	"cmp"
	"iter"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// TableVolumes holds the host volumes.
const TableVolumes Table = "volumes"

const (
	volumesByName         = 1
	volumesByNode         = 2
	volumesWantingStandby = 3
)

var volumeSchema = declare(schema[model.HostVolume]{
	name: TableVolumes, section: 50, noun: "volume", after: countStored[model.HostVolume],
	key: func(v *model.HostVolume) string { return v.ID },
	indexes: []index[model.HostVolume]{
		{order: func(a, b *model.HostVolume) int { return strings.Compare(a.ID, b.ID) }},
		{order: func(a, b *model.HostVolume) int {
			return cmp.Or(comparePair(a.Namespace, a.Name, b.Namespace, b.Name), strings.Compare(a.ID, b.ID))
		}},
		{order: func(a, b *model.HostVolume) int { return comparePair(a.NodeID, a.ID, b.NodeID, b.ID) }},
		{
			order: func(a, b *model.HostVolume) int { return strings.Compare(a.ID, b.ID) },
			has:   func(v *model.HostVolume) bool { return v.Policy.StandbyEvery() > 0 },
		},
	},
})

// Volume returns a volume, or nil.
func (s *Snapshot) Volume(id string) *model.HostVolume {
	return volumeSchema.tree(s, byKey).Get(func(v *model.HostVolume) int { return strings.Compare(v.ID, id) })
}

// Volumes yields volumes by id.
func (s *Snapshot) Volumes(r Range) iter.Seq[*model.HostVolume] {
	rows := scanID(volumeSchema.tree(s, byKey), volumeSchema.key, r)
	return seq.Filter(rows, func(v *model.HostVolume) bool { return r.all() || v.Namespace == r.Namespace })
}

// VolumesNamed lists the volumes with the given name. Each node has at most one.
func (s *Snapshot) VolumesNamed(namespace, name string) []*model.HostVolume {
	in := func(v *model.HostVolume) int { return comparePair(v.Namespace, v.Name, namespace, name) }
	return slices.Collect(volumeSchema.tree(s, volumesByName).Scan(in, nil, false))
}

// VolumesOn yields the volumes of a node by id.
func (s *Snapshot) VolumesOn(nodeID string) iter.Seq[*model.HostVolume] {
	return volumeSchema.tree(s, volumesByNode).Scan(func(v *model.HostVolume) int { return strings.Compare(v.NodeID, nodeID) }, nil, false)
}

// VolumesWantingStandby yields the volumes whose policy asks for a standby copy.
func (s *Snapshot) VolumesWantingStandby() iter.Seq[*model.HostVolume] {
	return volumeSchema.tree(s, volumesWantingStandby).All()
}

// VolumesIn yields the volumes of a namespace by name.
func (s *Snapshot) VolumesIn(namespace string) iter.Seq[*model.HostVolume] {
	return volumeSchema.tree(s, volumesByName).Scan(func(v *model.HostVolume) int { return strings.Compare(v.Namespace, namespace) }, nil, false)
}

// VolumesPerNode counts the volumes of each node, by its ID.
func (s *Snapshot) VolumesPerNode() map[string]int {
	counts := map[string]int{}
	for v := range s.Volumes(Range{}) {
		counts[v.NodeID]++
	}
	return counts
}

// NodesOffering lists the nodes that have a static volume of this name. It reads all nodes.
func (s *Snapshot) NodesOffering(name string) []*model.Node {
	return slices.Collect(seq.Filter(s.Nodes(Range{}), func(n *model.Node) bool { return n.HostVolumes[name] != nil }))
}

// Claimants yields the allocations that use a volume and have not ended on their node.
func (s *Snapshot) Claimants(v *model.HostVolume) iter.Seq[*model.Allocation] {
	return seq.Filter(s.AllocsByNode(v.NodeID), func(a *model.Allocation) bool {
		claims := func(c *model.VolumeClaim) bool { return !c.IsCSI() && c.Name == v.Name }
		return !a.ClientTerminal() && a.Namespace == v.Namespace && slices.ContainsFunc(a.Volumes, claims)
	})
}

// PolicyOwner returns the job whose volume block set the volume's policy, or nil.
func (s *Snapshot) PolicyOwner(v *model.HostVolume) *model.Job {
	if v.Policy == nil || v.Policy.SetBy == "" {
		return nil
	}
	return s.Job(v.Namespace, v.Policy.SetBy)
}

package csi

import (
	"cmp"
	"slices"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// Plugins sums up the plugins of all nodes, by id. With details, each has its state on every node, and its
// allocations.
func Plugins(snap *state.Snapshot, details bool) map[string]*model.CSIPlugin {
	all := map[string]*model.CSIPlugin{}
	for n := range snap.Nodes(state.Range{}) {
		for _, id := range n.PluginIDs() {
			p := all[id]
			if p == nil {
				p = &model.CSIPlugin{ID: id, CreateIndex: n.CreateIndex}
				all[id] = p
			}
			p.CreateIndex = min(p.CreateIndex, n.CreateIndex)
			p.ModifyIndex = max(p.ModifyIndex, n.ModifyIndex)
			if info := n.ControllerPlugin(id); info != nil {
				p.ControllerRequired = true
				count(p, n, info, &p.ControllersExpected, &p.ControllersHealthy)
				if details {
					p.Controllers = detail(snap, p, p.Controllers, n, info)
				}
			}
			if info := n.NodePlugin(id); info != nil {
				count(p, n, info, &p.NodesExpected, &p.NodesHealthy)
				if details {
					p.Nodes = detail(snap, p, p.Nodes, n, info)
				}
			}
		}
	}
	return all
}

func count(p *model.CSIPlugin, n *model.Node, info *model.CSIInfo, expected, healthy *int) {
	p.Provider = cmp.Or(p.Provider, info.Provider)
	p.Version = cmp.Or(p.Version, info.ProviderVersion)
	*expected++
	if info.Healthy && n.Status == model.NodeStatusReady {
		*healthy++
	}
}

// detail adds a node's instance of a plugin to byNode, and its allocation to the plugin.
func detail(snap *state.Snapshot, p *model.CSIPlugin, byNode map[string]*model.CSIInfo, n *model.Node, info *model.CSIInfo) map[string]*model.CSIInfo {
	if n.Status != model.NodeStatusReady {
		info = new(*info)
		info.Healthy = false
		info.HealthDescription = "the node is " + n.Status
	}
	seq.Put(&byNode, n.ID, info)
	listed := len(p.Allocations) > 0 && p.Allocations[len(p.Allocations)-1].ID == info.AllocID // a monolith plugin is seen twice, as controller and as node
	if a := snap.Alloc(info.AllocID); a != nil && !listed {
		p.Allocations = append(p.Allocations, a.Stub(false, false))
	}
	return byNode
}

// Status returns what users may see of a volume. plugin is its entry in Plugins, or nil. With details it lists
// the allocations.
func Status(snap *state.Snapshot, v *model.CSIVolume, plugin *model.CSIPlugin, details bool) *model.CSIVolumeStatus {
	s := &model.CSIVolumeStatus{CSIVolume: *v.Public(), Attachments: []*model.CSIAttachment{}, ControllerRequired: v.NeedsAttach}
	if plugin != nil {
		s.Provider = plugin.Provider
		s.ProviderVersion = plugin.Version
		s.ControllersHealthy = plugin.ControllersHealthy
		s.ControllersExpected = plugin.ControllersExpected
		s.NodesHealthy = plugin.NodesHealthy
		s.NodesExpected = plugin.NodesExpected
	}
	s.Schedulable = v.State != model.VolumeDeleting && s.NodesHealthy > 0 && (!v.NeedsAttach || s.ControllersHealthy > 0)
	for a := range snap.CSIAttachments(v) {
		public := *a
		public.MountOptions = nil
		public.PublishContext = nil
		s.Attachments = append(s.Attachments, &public)
	}
	if details {
		s.ReadAllocs = map[string]*model.Allocation{}
		s.WriteAllocs = map[string]*model.Allocation{}
	}
	for a := range snap.CSIHolders(v) {
		addHolder(s, a, details)
	}
	return s
}

func addHolder(s *model.CSIVolumeStatus, a *model.Allocation, details bool) {
	held := a.CSIClaims(s.ID)
	s.AccessMode = held[0].AccessMode
	s.AttachmentMode = held[0].AttachmentMode
	listed := s.ReadAllocs
	if slices.ContainsFunc(held, func(c *model.VolumeClaim) bool { return !c.ReadOnly }) {
		listed = s.WriteAllocs
		s.CurrentWriters++
	} else {
		s.CurrentReaders++
	}
	if details {
		listed[a.ID] = nil
		s.Allocations = append(s.Allocations, a.Stub(false, false))
	}
}

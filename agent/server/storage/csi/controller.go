package csi

import (
	"cmp"
	"context"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// callTimeout bounds a call to a node. It is longer than the node's own plugin timeout, so that the node's more useful error is reported.
const callTimeout = 3 * time.Minute

type nodeMethod = rpc.Method[msg.ClientCSIRequest, msg.ClientCSIResponse]

// controller is a plugin's controller on one node.
type controller struct {
	pluginID string
	nodeID   string
	can      *model.CSIControllerInfo
	// site is the topology beyond which it may know nothing, or nil.
	site *model.CSITopology
}

// controllerOn returns a node's controller of a plugin, which the node must have, or why that cannot be called.
func controllerOn(n *model.Node, pluginID string) (c *controller, problem string) {
	switch info := n.ControllerPlugin(pluginID); {
	case n.Status != model.NodeStatusReady:
		return nil, "its node " + n.Name + " is " + n.Status
	case !info.Healthy || info.ControllerInfo == nil:
		return nil, "on node " + n.Name + ": " + info.HealthDescription
	default:
		return &controller{pluginID: pluginID, nodeID: n.ID, can: info.ControllerInfo, site: siteOf(n, pluginID)}, ""
	}
}

// findController returns a healthy controller of a plugin, but none whose site does not reach v. It prefers the one on the given
// node, and then one on a node that reaches v. v may be nil.
func findController(snap *state.Snapshot, pluginID string, v *model.CSIVolume, nodeID string) (*controller, error) {
	var best *controller
	bestRank := 0
	problem := "none runs under this id: check the id, or start a job with a csi_plugin block of type controller or monolith"
	own := "" // the problem of a controller that may have v
	for n := range seq.Filter(snap.Nodes(state.Range{}), func(n *model.Node) bool { return n.ControllerPlugin(pluginID) != nil }) {
		if site := siteOf(n, pluginID); site != nil && v != nil && !v.Reaches(site) {
			problem = "none runs where the volume is"
			continue
		}
		c, why := controllerOn(n, pluginID)
		if c == nil {
			own = why
			continue
		}
		rank := 1
		if here := n.NodePlugin(pluginID); v != nil && here != nil && here.NodeInfo != nil && v.Reaches(here.NodeInfo.AccessibleTopology) {
			rank = 2
		}
		if n.ID == nodeID {
			rank = 3
		}
		if rank > bestRank {
			best, bestRank = c, rank
		}
	}
	if best == nil {
		return nil, model.Errorf(model.CodeConflict, "plugin %.128q has no healthy controller (%s); see steppe plugin status", pluginID, cmp.Or(own, problem))
	}
	return best, nil
}

// require returns an error unless the controller has a capability.
func (c *controller) require(has bool, what string) error {
	if has {
		return nil
	}
	return model.Errorf(model.CodeInvalid, "plugin %s cannot %s", c.pluginID, what)
}

// pluginExists reports whether any node has the plugin, healthy or not.
func pluginExists(snap *state.Snapshot, id string) bool {
	return seq.Any(snap.Nodes(state.Range{}), func(n *model.Node) bool { return n.NodePlugin(id) != nil || n.ControllerPlugin(id) != nil })
}

// callController makes a call of a plugin's controller.
func (h *Handlers) callController(ctx context.Context, c *controller, m nodeMethod, r msg.ClientCSIRequest) (*msg.ClientCSIResponse, error) {
	r.PluginID = c.pluginID
	return h.callNode(ctx, c.nodeID, m, r)
}

// callNode makes a call of a node. It decrypts the secrets of the request's volume.
func (h *Handlers) callNode(ctx context.Context, nodeID string, m nodeMethod, r msg.ClientCSIRequest) (_ *msg.ClientCSIResponse, err error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	if r.Volume != nil {
		if r.Volume, err = h.open(ctx, *r.Volume); err != nil {
			return nil, err
		}
	}
	return m.Call(ctx, h.cfg.Node(nodeID), &r)
}

// provision asks a CSI controller to create a volume, and fills in the volume from the response.
func (h *Handlers) provision(ctx context.Context, c *controller, v *model.CSIVolume, diskName string) error {
	if err := c.require(c.can.SupportsCreateDelete, "create volumes: make the volume in the storage system, and use steppe volume register"); err != nil {
		return err
	}
	disk := *v
	disk.Name = diskName
	out, err := h.callController(ctx, c, msg.ClientCSICreate, msg.ClientCSIRequest{Volume: &disk})
	if err != nil {
		return err
	}
	if out.Volume == nil || out.Volume.ExternalID == "" {
		return model.Errorf(model.CodeInternal, "plugin %s made volume %q without giving it an id", c.pluginID, v.ID)
	}
	v.ExternalID = out.Volume.ExternalID
	v.Capacity = out.Volume.Capacity
	v.Context = merged(v.Context, out.Volume.Context)
	v.Topologies = out.Volume.Topologies
	v.NeedsAttach = c.can.SupportsAttachDetach
	v.State = model.VolumeReady
	return nil
}

// tooSmall reports whether a volume is known to be smaller than was asked for.
func tooSmall(v *model.CSIVolume) bool { return v.Capacity > 0 && v.Capacity < v.RequestedCapacityMin }

// expand grows a volume to its requested capacity: in the storage system, and then on the nodes that have mounted it. It
// changes v only if both steps succeed, so that a failed expansion can be retried.
func (h *Handlers) expand(ctx context.Context, v *model.CSIVolume) error {
	snap := h.cfg.Store.Snapshot()
	c, err := findController(snap, v.PluginID, v, "")
	if err != nil {
		return err
	}
	if err := c.require(c.can.SupportsExpand, "expand volumes"); err != nil {
		return err
	}
	out, err := h.callController(ctx, c, msg.ClientCSIExpand, msg.ClientCSIRequest{Volume: v})
	if err != nil {
		return err
	}
	if out.Volume == nil || out.Volume.Capacity < v.RequestedCapacityMin {
		return model.Errorf(model.CodeInternal, "plugin %s left volume %q smaller than capacity_min", c.pluginID, v.ID)
	}
	grown := *v
	grown.Capacity = out.Volume.Capacity
	grown.GrowsOnNode = v.GrowsOnNode || out.Volume.GrowsOnNode
	for a := range h.cfg.Store.Snapshot().CSIAttachments(v) {
		if !grown.GrowsOnNode || a.State != model.Attached {
			continue
		}
		if _, err := h.callNode(ctx, a.NodeID, msg.ClientCSIGrow, msg.ClientCSIRequest{PluginID: v.PluginID, Volume: &grown, Attachment: a}); err != nil {
			return model.Errorf(model.CodeConflict, "volume %q has grown, but not yet on node %s: %v", v.ID, a.NodeName, err)
		}
	}
	*v = grown
	return nil
}

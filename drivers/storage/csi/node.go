package csi

import (
	"context"

	spec "github.com/container-storage-interface/spec/lib/go/csi"

	"github.com/steppe-project/steppe/model"
)

// Mount holds the arguments of the node service's calls.
type Mount struct {
	// VolumeID is the storage system's name of the volume.
	VolumeID        string
	AccessMode      string
	Block, ReadOnly bool
	Options         *model.CSIMountOptions
	// Context is the CSI volume context, and PublishContext is what Attach returned.
	Context, PublishContext, Secrets map[string]string
	// Staging and Target are paths as the plugin sees them. Staging is empty if the plugin does not stage volumes.
	Staging, Target string
}

func (m *Mount) sensitive() []string { return Sensitive(m.Secrets, m.Options) }

func (c *Client) nodeCapability(m *Mount) *spec.VolumeCapability {
	return capability(m.AccessMode, m.Block, m.Options, c.caps.Load().node[spec.NodeServiceCapability_RPC_SINGLE_NODE_MULTI_WRITER])
}

func (c *Client) describeNode(ctx context.Context, caps *capabilities) (*model.CSINodeInfo, error) {
	list, err := call(ctx, "NodeGetCapabilities", QuickTimeout, c.node.NodeGetCapabilities, &spec.NodeGetCapabilitiesRequest{}, nil)
	if err != nil {
		return nil, err
	}
	caps.node = map[spec.NodeServiceCapability_RPC_Type]bool{}
	for _, each := range list.GetCapabilities() {
		caps.node[each.GetRpc().GetType()] = true
	}
	node, err := call(ctx, "NodeGetInfo", QuickTimeout, c.node.NodeGetInfo, &spec.NodeGetInfoRequest{}, nil)
	if err != nil {
		return nil, err
	}
	if node.GetNodeId() == "" {
		return nil, model.Errorf(model.CodeInvalid,
			"NodeGetInfo: the plugin has no id for this node: most plugins take one as an argument, such as ${node.unique.id}")
	}
	info := &model.CSINodeInfo{
		ID: node.GetNodeId(), MaxVolumes: max(node.GetMaxVolumesPerNode(), 0),
		RequiresNodeStageVolume: caps.node[spec.NodeServiceCapability_RPC_STAGE_UNSTAGE_VOLUME],
		SupportsStats:           caps.node[spec.NodeServiceCapability_RPC_GET_VOLUME_STATS],
		SupportsExpand:          caps.node[spec.NodeServiceCapability_RPC_EXPAND_VOLUME],
		SupportsCondition:       caps.node[spec.NodeServiceCapability_RPC_GET_VOLUME_HEALTH],
	}
	if segments := node.GetAccessibleTopology().GetSegments(); len(segments) > 0 {
		info.AccessibleTopology = &model.CSITopology{Segments: segments}
	}
	return info, nil
}

// Stage prepares a volume for all its users on the node. The caller has made the directory Staging.
func (c *Client) Stage(ctx context.Context, m *Mount) error {
	_, err := call(ctx, "NodeStageVolume", CallTimeout, c.node.NodeStageVolume, &spec.NodeStageVolumeRequest{
		VolumeId: m.VolumeID, PublishContext: m.PublishContext, StagingTargetPath: m.Staging,
		VolumeCapability: c.nodeCapability(m), Secrets: m.Secrets, VolumeContext: m.Context,
	}, m.sensitive())
	return err
}

// Publish makes a volume appear at Target. The caller has made the parent of Target, and the plugin makes the rest.
func (c *Client) Publish(ctx context.Context, m *Mount) error {
	_, err := call(ctx, "NodePublishVolume", CallTimeout, c.node.NodePublishVolume, &spec.NodePublishVolumeRequest{
		VolumeId: m.VolumeID, PublishContext: m.PublishContext, StagingTargetPath: m.Staging, TargetPath: m.Target,
		VolumeCapability: c.nodeCapability(m), Readonly: m.ReadOnly, Secrets: m.Secrets, VolumeContext: m.Context,
	}, m.sensitive())
	return err
}

// Unpublish undoes Publish. It also succeeds if the plugin does not know the volume, so the caller checks that
// nothing is mounted any more.
func (c *Client) Unpublish(ctx context.Context, m *Mount) error {
	_, err := call(ctx, "NodeUnpublishVolume", CallTimeout, c.node.NodeUnpublishVolume,
		&spec.NodeUnpublishVolumeRequest{VolumeId: m.VolumeID, TargetPath: m.Target}, nil)
	return unlessGone(err)
}

// Unstage undoes Stage. Like Unpublish, it also succeeds if the plugin does not know the volume.
func (c *Client) Unstage(ctx context.Context, m *Mount) error {
	_, err := call(ctx, "NodeUnstageVolume", CallTimeout, c.node.NodeUnstageVolume,
		&spec.NodeUnstageVolumeRequest{VolumeId: m.VolumeID, StagingTargetPath: m.Staging}, nil)
	return unlessGone(err)
}

// Grow expands a published volume, usually its file system, to the capacity that the controller has given it. It does nothing
// if the plugin does not support expansion on the node.
func (c *Client) Grow(ctx context.Context, m *Mount, bytes int64) error {
	if !c.caps.Load().node[spec.NodeServiceCapability_RPC_EXPAND_VOLUME] {
		return nil
	}
	_, err := call(ctx, "NodeExpandVolume", CallTimeout, c.node.NodeExpandVolume, &spec.NodeExpandVolumeRequest{
		VolumeId: m.VolumeID, VolumePath: m.Target, StagingTargetPath: m.Staging, CapacityRange: capacityRange(bytes, 0),
		VolumeCapability: c.nodeCapability(m), Secrets: m.Secrets,
	}, m.sensitive())
	return err
}

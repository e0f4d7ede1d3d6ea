package csi

import (
	"cmp"
	"context"
	"slices"

	spec "github.com/container-storage-interface/spec/lib/go/csi"

	"github.com/steppe-project/steppe/model"
)

func (c *Client) describeController(ctx context.Context, caps *capabilities) (*model.CSIControllerInfo, error) {
	list, err := call(ctx, "ControllerGetCapabilities", QuickTimeout, c.controller.ControllerGetCapabilities, &spec.ControllerGetCapabilitiesRequest{}, nil)
	if err != nil {
		return nil, err
	}
	can := map[spec.ControllerServiceCapability_RPC_Type]bool{}
	for _, each := range list.GetCapabilities() {
		can[each.GetRpc().GetType()] = true
	}
	caps.controller = can
	return &model.CSIControllerInfo{
		SupportsCreateDelete:             can[spec.ControllerServiceCapability_RPC_CREATE_DELETE_VOLUME],
		SupportsAttachDetach:             can[spec.ControllerServiceCapability_RPC_PUBLISH_UNPUBLISH_VOLUME],
		SupportsListVolumes:              can[spec.ControllerServiceCapability_RPC_LIST_VOLUMES],
		SupportsGetCapacity:              can[spec.ControllerServiceCapability_RPC_GET_CAPACITY],
		SupportsCreateDeleteSnapshot:     can[spec.ControllerServiceCapability_RPC_CREATE_DELETE_SNAPSHOT],
		SupportsListSnapshots:            can[spec.ControllerServiceCapability_RPC_LIST_SNAPSHOTS],
		SupportsClone:                    can[spec.ControllerServiceCapability_RPC_CLONE_VOLUME],
		SupportsReadOnlyAttach:           can[spec.ControllerServiceCapability_RPC_PUBLISH_READONLY],
		SupportsExpand:                   can[spec.ControllerServiceCapability_RPC_EXPAND_VOLUME],
		SupportsListVolumesAttachedNodes: can[spec.ControllerServiceCapability_RPC_LIST_VOLUMES_PUBLISHED_NODES],
		SupportsCondition:                can[spec.ControllerServiceCapability_RPC_GET_VOLUME_HEALTH],
		SupportsGet:                      can[spec.ControllerServiceCapability_RPC_GET_VOLUME],
	}, nil
}

func (c *Client) can(what spec.ControllerServiceCapability_RPC_Type) bool {
	return c.caps.Load().controller[what]
}

// need returns an error if the controller lacks a capability.
func (c *Client) need(what spec.ControllerServiceCapability_RPC_Type, words string) error {
	if c.can(what) {
		return nil
	}
	return model.Errorf(model.CodeInvalid, "the plugin cannot %s: it lacks the capability %s", words, what)
}

func (c *Client) controllerCapability(access, attachment string, options *model.CSIMountOptions) *spec.VolumeCapability {
	return capability(access, attachment == model.AttachBlockDevice, options, c.can(spec.ControllerServiceCapability_RPC_SINGLE_NODE_MULTI_WRITER))
}

func (c *Client) requested(v *model.CSIVolume) (out []*spec.VolumeCapability) {
	for _, r := range v.RequestedCapabilities {
		out = append(out, c.controllerCapability(r.AccessMode, r.AttachmentMode, v.MountOptions))
	}
	return out
}

// capacityRange returns nil if neither bound is set, because CSI requires a range to have at least one.
func capacityRange(least, most int64) *spec.CapacityRange {
	if least == 0 && most == 0 {
		return nil
	}
	return &spec.CapacityRange{RequiredBytes: least, LimitBytes: most}
}

func topologies(list []*model.CSITopology) (out []*spec.Topology) {
	for _, t := range list {
		out = append(out, &spec.Topology{Segments: t.Segments})
	}
	return out
}

// Create makes a volume, or finds the one that has its name. The result has ExternalID, Capacity, Context and
// Topologies.
func (c *Client) Create(ctx context.Context, v *model.CSIVolume) (*model.CSIVolume, error) {
	req, err := c.createRequest(v)
	if err != nil {
		return nil, err
	}
	resp, err := call(ctx, "CreateVolume", CallTimeout, c.controller.CreateVolume, req, Sensitive(v.Secrets, v.MountOptions))
	if err != nil {
		return nil, err
	}
	made := resp.GetVolume()
	if made.GetVolumeId() == "" {
		return nil, model.Errorf(model.CodeInternal, "CreateVolume: the plugin's answer has no volume id")
	}
	out := &model.CSIVolume{ExternalID: made.GetVolumeId(), Capacity: made.GetCapacityBytes(), Context: made.GetVolumeContext()}
	for _, t := range made.GetAccessibleTopology() {
		out.Topologies = append(out.Topologies, &model.CSITopology{Segments: t.GetSegments()})
	}
	return out, nil
}

func (c *Client) createRequest(v *model.CSIVolume) (*spec.CreateVolumeRequest, error) {
	req := &spec.CreateVolumeRequest{
		Name: cmp.Or(v.Name, v.ID), CapacityRange: capacityRange(v.RequestedCapacityMin, v.RequestedCapacityMax),
		VolumeCapabilities: c.requested(v), Parameters: v.Parameters, Secrets: v.Secrets,
	}
	err := c.need(spec.ControllerServiceCapability_RPC_CREATE_DELETE_VOLUME, "create volumes")
	switch {
	case v.CloneID != "":
		err = cmp.Or(err, c.need(spec.ControllerServiceCapability_RPC_CLONE_VOLUME, "clone volumes"))
		source := &spec.VolumeContentSource_VolumeSource{VolumeId: v.CloneID}
		req.VolumeContentSource = &spec.VolumeContentSource{Type: &spec.VolumeContentSource_Volume{Volume: source}}
	case v.SnapshotID != "":
		err = cmp.Or(err, c.need(spec.ControllerServiceCapability_RPC_CREATE_DELETE_SNAPSHOT, "restore snapshots"))
		source := &spec.VolumeContentSource_SnapshotSource{SnapshotId: v.SnapshotID}
		req.VolumeContentSource = &spec.VolumeContentSource{Type: &spec.VolumeContentSource_Snapshot{Snapshot: source}}
	}
	t := v.RequestedTopologies
	if err != nil || t == nil || len(t.Required)+len(t.Preferred) == 0 {
		return req, err
	}
	if !c.caps.Load().topology {
		return nil, model.Errorf(model.CodeInvalid, "the plugin knows no topologies: remove the volume's topology_request")
	}
	req.AccessibilityRequirements = &spec.TopologyRequirement{Requisite: topologies(t.Required), Preferred: topologies(t.Preferred)}
	return req, nil
}

// Validate checks that a volume exists and has its requested capabilities.
func (c *Client) Validate(ctx context.Context, v *model.CSIVolume) error {
	const name = "ValidateVolumeCapabilities"
	asked := c.requested(v)
	hide := Sensitive(v.Secrets, v.MountOptions)
	resp, err := call(ctx, name, CallTimeout, c.controller.ValidateVolumeCapabilities, &spec.ValidateVolumeCapabilitiesRequest{
		VolumeId: v.ExternalID, VolumeContext: v.Context, VolumeCapabilities: asked, Parameters: v.Parameters, Secrets: v.Secrets,
	}, hide)
	if err != nil {
		return err
	}
	if resp.GetConfirmed() == nil && resp.GetMessage() != "" {
		return model.Errorf(model.CodeInvalid, "%s: the volume lacks a requested capability: %.*s", name, maxMessage, Redact(resp.GetMessage(), hide))
	}
	confirmed := resp.GetConfirmed().GetVolumeCapabilities()
	for i, want := range asked {
		same := func(got *spec.VolumeCapability) bool {
			return got.GetAccessMode().GetMode() == want.GetAccessMode().GetMode() && (got.GetBlock() == nil) == (want.GetBlock() == nil)
		}
		if !slices.ContainsFunc(confirmed, same) {
			r := v.RequestedCapabilities[i]
			return model.Errorf(model.CodeInvalid, "%s: the plugin does not confirm %s as %s", name, r.AccessMode, r.AttachmentMode)
		}
	}
	return nil
}

// Delete removes a volume with its data. One that does not exist counts as deleted.
func (c *Client) Delete(ctx context.Context, v *model.CSIVolume) error {
	if err := c.need(spec.ControllerServiceCapability_RPC_CREATE_DELETE_VOLUME, "delete volumes"); err != nil {
		return err
	}
	_, err := call(ctx, "DeleteVolume", CallTimeout, c.controller.DeleteVolume,
		&spec.DeleteVolumeRequest{VolumeId: v.ExternalID, Secrets: v.Secrets}, Sensitive(v.Secrets))
	return unlessGone(err)
}

// Expand grows a volume to its requested capacity. The result has Capacity and GrowsOnNode.
func (c *Client) Expand(ctx context.Context, v *model.CSIVolume) (*model.CSIVolume, error) {
	if err := c.need(spec.ControllerServiceCapability_RPC_EXPAND_VOLUME, "expand volumes"); err != nil {
		return nil, err
	}
	req := &spec.ControllerExpandVolumeRequest{VolumeId: v.ExternalID,
		CapacityRange: capacityRange(v.RequestedCapacityMin, v.RequestedCapacityMax), Secrets: v.Secrets}
	if all := c.requested(v); len(all) == 1 { // with several capabilities, the volume may or may not have a file system
		req.VolumeCapability = all[0]
	}
	resp, err := call(ctx, "ControllerExpandVolume", CallTimeout, c.controller.ControllerExpandVolume, req, Sensitive(v.Secrets, v.MountOptions))
	if err != nil {
		return nil, err
	}
	return &model.CSIVolume{Capacity: resp.GetCapacityBytes(), GrowsOnNode: resp.GetNodeExpansionRequired()}, nil
}

// Attach gives a node access to a volume, and returns the publish context. It does nothing if the controller does not support attaching.
func (c *Client) Attach(ctx context.Context, v *model.CSIVolume, a *model.CSIAttachment) (map[string]string, error) {
	if !c.can(spec.ControllerServiceCapability_RPC_PUBLISH_UNPUBLISH_VOLUME) {
		return nil, nil
	}
	options := cmp.Or(a.MountOptions, v.MountOptions)
	resp, err := call(ctx, "ControllerPublishVolume", CallTimeout, c.controller.ControllerPublishVolume, &spec.ControllerPublishVolumeRequest{
		VolumeId: v.ExternalID, NodeId: a.ExternalNodeID, VolumeCapability: c.controllerCapability(a.AccessMode, a.AttachmentMode, options),
		// Use the access mode and not a.Writes, which can change while the volume stays attached.
		Readonly: model.OnlyReads(a.AccessMode) && c.can(spec.ControllerServiceCapability_RPC_PUBLISH_READONLY),
		Secrets:  v.Secrets, VolumeContext: v.Context,
	}, Sensitive(v.Secrets, options))
	return resp.GetPublishContext(), err
}

// Detach undoes Attach. NOT_FOUND is an error here: by the specification it means that the node may still have access.
func (c *Client) Detach(ctx context.Context, v *model.CSIVolume, a *model.CSIAttachment) error {
	if !c.can(spec.ControllerServiceCapability_RPC_PUBLISH_UNPUBLISH_VOLUME) {
		return nil
	}
	if a.ExternalNodeID == "" { // with an empty ID, the plugin would detach the volume from all nodes
		return model.Errorf(model.CodeInvalid, "ControllerUnpublishVolume: the plugin's id of node %s is not known", a.NodeName)
	}
	_, err := call(ctx, "ControllerUnpublishVolume", CallTimeout, c.controller.ControllerUnpublishVolume,
		&spec.ControllerUnpublishVolumeRequest{VolumeId: v.ExternalID, NodeId: a.ExternalNodeID, Secrets: v.Secrets}, Sensitive(v.Secrets))
	return err
}

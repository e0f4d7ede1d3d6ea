package csi

import (
	"context"
	"math"

	spec "github.com/container-storage-interface/spec/lib/go/csi"

	"github.com/steppe-project/steppe/model"
)

// Page selects a part of a list. Size 0 leaves its length to the plugin, and Token is the one that the previous
// page returned.
type Page struct {
	Size  int
	Token string
}

func (p Page) entries() int32 { return int32(min(max(p.Size, 0), math.MaxInt32)) }

// Volumes lists the volumes of the storage system. next is empty on the last page.
func (c *Client) Volumes(ctx context.Context, p Page) (list []*model.CSIExternalVolume, next string, err error) {
	if err := c.need(spec.ControllerServiceCapability_RPC_LIST_VOLUMES, "list volumes"); err != nil {
		return nil, "", err
	}
	resp, err := call(ctx, "ListVolumes", CallTimeout, c.controller.ListVolumes, &spec.ListVolumesRequest{MaxEntries: p.entries(), StartingToken: p.Token}, nil)
	for _, e := range resp.GetEntries() {
		v := e.GetVolume()
		list = append(list, &model.CSIExternalVolume{
			ExternalID: v.GetVolumeId(), CapacityBytes: v.GetCapacityBytes(), VolumeContext: v.GetVolumeContext(),
			CloneID: v.GetContentSource().GetVolume().GetVolumeId(), SnapshotID: v.GetContentSource().GetSnapshot().GetSnapshotId(),
			PublishedExternalNodeIDs: e.GetStatus().GetPublishedNodeIds(),
		})
	}
	return list, resp.GetNextToken(), err
}

// Snapshots lists the snapshots of the storage system. next is empty on the last page.
func (c *Client) Snapshots(ctx context.Context, p Page, secrets map[string]string) (list []*model.CSISnapshot, next string, err error) {
	if err := c.need(spec.ControllerServiceCapability_RPC_LIST_SNAPSHOTS, "list snapshots"); err != nil {
		return nil, "", err
	}
	resp, err := call(ctx, "ListSnapshots", CallTimeout, c.controller.ListSnapshots,
		&spec.ListSnapshotsRequest{MaxEntries: p.entries(), StartingToken: p.Token, Secrets: secrets}, Sensitive(secrets))
	for _, e := range resp.GetEntries() {
		list = append(list, snapshot(e.GetSnapshot()))
	}
	return list, resp.GetNextToken(), err
}

// CreateSnapshot takes a snapshot, or finds the one that has its name. It may not be ready yet.
func (c *Client) CreateSnapshot(ctx context.Context, s *model.CSISnapshot) (*model.CSISnapshot, error) {
	if err := c.need(spec.ControllerServiceCapability_RPC_CREATE_DELETE_SNAPSHOT, "take snapshots"); err != nil {
		return nil, err
	}
	resp, err := call(ctx, "CreateSnapshot", CallTimeout, c.controller.CreateSnapshot,
		&spec.CreateSnapshotRequest{SourceVolumeId: s.ExternalSourceVolumeID, Name: s.Name, Secrets: s.Secrets, Parameters: s.Parameters}, Sensitive(s.Secrets))
	if err != nil {
		return nil, err
	}
	if resp.GetSnapshot().GetSnapshotId() == "" {
		return nil, model.Errorf(model.CodeInternal, "CreateSnapshot: the plugin's answer has no snapshot id")
	}
	return snapshot(resp.GetSnapshot()), nil
}

// DeleteSnapshot removes a snapshot. One that does not exist counts as deleted.
func (c *Client) DeleteSnapshot(ctx context.Context, s *model.CSISnapshot) error {
	if err := c.need(spec.ControllerServiceCapability_RPC_CREATE_DELETE_SNAPSHOT, "delete snapshots"); err != nil {
		return err
	}
	_, err := call(ctx, "DeleteSnapshot", CallTimeout, c.controller.DeleteSnapshot,
		&spec.DeleteSnapshotRequest{SnapshotId: s.ID, Secrets: s.Secrets}, Sensitive(s.Secrets))
	return unlessGone(err)
}

func snapshot(s *spec.Snapshot) *model.CSISnapshot {
	return &model.CSISnapshot{
		ID: s.GetSnapshotId(), ExternalSourceVolumeID: s.GetSourceVolumeId(), SizeBytes: s.GetSizeBytes(),
		CreateTime: s.GetCreationTime().GetSeconds(), IsReady: s.GetReadyToUse(),
	}
}

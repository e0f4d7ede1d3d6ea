package main

import (
	"cmp"
	"context"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/timestamppb"
)

const (
	defaultCapacity = 16 << 20
	// tokenKey is the only key of a publish context.
	tokenKey = "token"
)

func (p *plugin) ControllerGetCapabilities(context.Context, *csi.ControllerGetCapabilitiesRequest) (*csi.ControllerGetCapabilitiesResponse, error) {
	types := []csi.ControllerServiceCapability_RPC_Type{
		csi.ControllerServiceCapability_RPC_CREATE_DELETE_VOLUME,
		csi.ControllerServiceCapability_RPC_LIST_VOLUMES,
		csi.ControllerServiceCapability_RPC_CREATE_DELETE_SNAPSHOT,
		csi.ControllerServiceCapability_RPC_LIST_SNAPSHOTS,
		csi.ControllerServiceCapability_RPC_CLONE_VOLUME,
		csi.ControllerServiceCapability_RPC_EXPAND_VOLUME,
		csi.ControllerServiceCapability_RPC_SINGLE_NODE_MULTI_WRITER,
	}
	if p.attaches {
		types = append(types, csi.ControllerServiceCapability_RPC_PUBLISH_UNPUBLISH_VOLUME,
			csi.ControllerServiceCapability_RPC_PUBLISH_READONLY, csi.ControllerServiceCapability_RPC_LIST_VOLUMES_PUBLISHED_NODES)
	}
	out := new(csi.ControllerGetCapabilitiesResponse)
	for _, t := range types {
		rpc := &csi.ControllerServiceCapability_Rpc{Rpc: &csi.ControllerServiceCapability_RPC{Type: t}}
		out.Capabilities = append(out.Capabilities, &csi.ControllerServiceCapability{Type: rpc})
	}
	return out, nil
}

func (p *plugin) CreateVolume(ctx context.Context, r *csi.CreateVolumeRequest) (*csi.CreateVolumeResponse, error) {
	if r.Name == "" || !complete(r.VolumeCapabilities...) {
		return nil, missing("a name and capabilities")
	}
	if p.zone == "" && r.AccessibilityRequirements != nil {
		return nil, violate(codes.InvalidArgument, "the plugin has no topology")
	}
	s := stateOf(ctx)
	least, most := r.CapacityRange.GetRequiredBytes(), r.CapacityRange.GetLimitBytes()
	v := &volume{
		Name: r.Name, Capacity: cmp.Or(least, most, defaultCapacity), Context: r.Parameters, Attachments: map[string]*attachment{},
		FromSnapshot: r.VolumeContentSource.GetSnapshot().GetSnapshotId(), FromVolume: r.VolumeContentSource.GetVolume().GetVolumeId(),
	}
	if wanted := slices.Concat(r.AccessibilityRequirements.GetPreferred(), r.AccessibilityRequirements.GetRequisite()); len(wanted) > 0 {
		v.Zone = wanted[0].Segments[zoneKey]
	}
	if most > 0 && most < least {
		return nil, status.Error(codes.OutOfRange, "the limit is below the required capacity")
	}
	for _, old := range s.Volumes {
		if old.Name != r.Name {
			continue
		}
		if old.Capacity < least || most > 0 && old.Capacity > most || old.FromSnapshot != v.FromSnapshot || old.FromVolume != v.FromVolume {
			return nil, status.Errorf(codes.AlreadyExists, "volume %q exists with another capacity or source", r.Name)
		}
		return &csi.CreateVolumeResponse{Volume: old.message()}, nil
	}
	v.ID = s.newID("vol")
	s.Volumes[v.ID] = v
	return &csi.CreateVolumeResponse{Volume: v.message()}, s.fill(v)
}

// fill makes the directory of a new volume.
func (s *state) fill(v *volume) error {
	source := ""
	switch {
	case v.FromSnapshot != "":
		if s.Snapshots[v.FromSnapshot] == nil {
			return status.Errorf(codes.NotFound, "there is no snapshot %q", v.FromSnapshot)
		}
		source = s.snapshotDir(v.FromSnapshot)
	case v.FromVolume != "":
		if _, err := s.volume(v.FromVolume); err != nil {
			return err
		}
		source = s.volumeDir(v.FromVolume)
	}
	if err := replaceDir(s.volumeDir(v.ID), source); err != nil {
		return err
	}
	data := filepath.Join(s.volumeDir(v.ID), "data")
	if err := os.MkdirAll(data, 0o755); err != nil {
		return err
	}
	return os.Chmod(data, 0o777) // tasks run as any user
}

// replaceDir removes any leftovers of dir from a crash and, if source is set, copies source there. The copy is owned by root.
func replaceDir(dir, source string) error {
	if err := os.RemoveAll(dir); err != nil || source == "" {
		return err
	}
	return os.CopyFS(dir, os.DirFS(source))
}

func (*plugin) DeleteVolume(ctx context.Context, r *csi.DeleteVolumeRequest) (*csi.DeleteVolumeResponse, error) {
	if r.VolumeId == "" {
		return nil, missing("a volume")
	}
	s := stateOf(ctx)
	v := s.Volumes[r.VolumeId]
	if v == nil {
		return &csi.DeleteVolumeResponse{}, nil
	}
	if len(v.Attachments) > 0 || len(s.liveMounts(v)) > 0 {
		return nil, violate(codes.FailedPrecondition, "the volume is still attached or mounted")
	}
	delete(s.Volumes, v.ID)
	return &csi.DeleteVolumeResponse{}, os.RemoveAll(s.volumeDir(v.ID))
}

func (p *plugin) ControllerPublishVolume(ctx context.Context, r *csi.ControllerPublishVolumeRequest) (*csi.ControllerPublishVolumeResponse, error) {
	if !p.attaches {
		return nil, violate(codes.Unimplemented, "the plugin does not attach volumes")
	}
	if r.VolumeId == "" || r.NodeId == "" || !complete(r.VolumeCapability) {
		return nil, missing("a volume, a node and a capability")
	}
	s := stateOf(ctx)
	v, err := s.volume(r.VolumeId)
	if err != nil {
		return nil, err
	}
	mode := r.VolumeCapability.AccessMode.Mode
	if err := cmp.Or(s.checkAttach(v, r.NodeId, mode), v.checkContext(r.VolumeContext)); err != nil {
		return nil, err
	}
	a := v.Attachments[r.NodeId]
	if a == nil {
		a = &attachment{Mode: mode, ReadOnly: r.Readonly, Token: s.newID("attachment")}
		v.Attachments[r.NodeId] = a
	}
	if a.Mode != mode || a.ReadOnly != r.Readonly {
		return nil, violate(codes.AlreadyExists, "the volume is attached to %s as %v, read-only %v", r.NodeId, a.Mode, a.ReadOnly)
	}
	return &csi.ControllerPublishVolumeResponse{PublishContext: map[string]string{tokenKey: a.Token}}, nil
}

func (s *state) checkAttach(v *volume, id string, mode accessMode) error {
	n := s.Nodes[id]
	if n == nil {
		return violate(codes.NotFound, "there is no node %q", id)
	}
	if v.Zone != "" && v.Zone != n.Zone {
		return violate(codes.FailedPrecondition, "the volume is in zone %q, and node %s in %q", v.Zone, id, n.Zone)
	}
	for other, a := range v.Attachments {
		if other != id && (!spansNodes(mode) || !spansNodes(a.Mode)) {
			return violate(codes.FailedPrecondition, "attaching to %s, but the volume is still attached to %s", id, other)
		}
	}
	var attached int64
	for _, other := range s.Volumes {
		if other != v && other.Attachments[id] != nil {
			attached++
		}
	}
	if n.MaxVolumes > 0 && attached >= n.MaxVolumes {
		return status.Errorf(codes.ResourceExhausted, "node %s has %d volumes already", id, attached)
	}
	return nil
}

func (p *plugin) ControllerUnpublishVolume(ctx context.Context, r *csi.ControllerUnpublishVolumeRequest) (*csi.ControllerUnpublishVolumeResponse, error) {
	if !p.attaches {
		return nil, violate(codes.Unimplemented, "the plugin does not attach volumes")
	}
	if r.VolumeId == "" {
		return nil, missing("a volume")
	}
	s := stateOf(ctx)
	v := s.Volumes[r.VolumeId]
	if v == nil {
		return &csi.ControllerUnpublishVolumeResponse{}, nil
	}
	// A request without a node ID applies to all nodes.
	affected := func(m *mount) bool { return r.NodeId == "" || m.Node == r.NodeId }
	live := s.liveMounts(v)
	if i := slices.IndexFunc(live, affected); i >= 0 {
		return nil, violate(codes.FailedPrecondition, "%s is not down, and still has the volume at %s", live[i].Node, live[i].Path)
	}
	if slices.ContainsFunc(slices.Concat(v.Staged, v.Published), affected) {
		p.record("calls", "%s Fenced %s OK", r.NodeId, v.ID)
	}
	v.Staged = slices.DeleteFunc(v.Staged, affected)
	v.Published = slices.DeleteFunc(v.Published, affected)
	maps.DeleteFunc(v.Attachments, func(id string, _ *attachment) bool { return affected(&mount{Node: id}) })
	return &csi.ControllerUnpublishVolumeResponse{}, nil
}

func (*plugin) ValidateVolumeCapabilities(ctx context.Context, r *csi.ValidateVolumeCapabilitiesRequest) (*csi.ValidateVolumeCapabilitiesResponse, error) {
	if r.VolumeId == "" || !complete(r.VolumeCapabilities...) {
		return nil, missing("a volume and capabilities")
	}
	_, err := stateOf(ctx).volume(r.VolumeId)
	confirmed := &csi.ValidateVolumeCapabilitiesResponse_Confirmed{VolumeContext: r.VolumeContext,
		VolumeCapabilities: r.VolumeCapabilities, Parameters: r.Parameters}
	return &csi.ValidateVolumeCapabilitiesResponse{Confirmed: confirmed}, err
}

func (*plugin) ControllerExpandVolume(ctx context.Context, r *csi.ControllerExpandVolumeRequest) (*csi.ControllerExpandVolumeResponse, error) {
	if r.VolumeId == "" || r.CapacityRange == nil {
		return nil, missing("a volume and a capacity")
	}
	v, err := stateOf(ctx).volume(r.VolumeId)
	if err != nil {
		return nil, err
	}
	v.Capacity = max(v.Capacity, r.CapacityRange.RequiredBytes)
	if most := r.CapacityRange.LimitBytes; most > 0 && most < v.Capacity {
		return nil, status.Error(codes.OutOfRange, "a volume cannot shrink")
	}
	return &csi.ControllerExpandVolumeResponse{CapacityBytes: v.Capacity, NodeExpansionRequired: true}, nil
}

// page returns one page of ids, starting at token, and the token of the next page.
func page(ids []string, token string, size int32) (found []string, next string, err error) {
	const prefix = "from:"
	first, ok := strings.CutPrefix(token, prefix)
	if !ok && token != "" {
		return nil, "", status.Errorf(codes.Aborted, "%q is not a token of this plugin", token)
	}
	if size < 0 {
		return nil, "", violate(codes.InvalidArgument, "max_entries is negative")
	}
	slices.Sort(ids)
	i, _ := slices.BinarySearch(ids, first)
	ids = ids[i:]
	if size > 0 && len(ids) > int(size) {
		return ids[:size], prefix + ids[size], nil
	}
	return ids, "", nil
}

func (*plugin) ListVolumes(ctx context.Context, r *csi.ListVolumesRequest) (*csi.ListVolumesResponse, error) {
	s := stateOf(ctx)
	ids, next, err := page(slices.Collect(maps.Keys(s.Volumes)), r.StartingToken, r.MaxEntries)
	out := &csi.ListVolumesResponse{NextToken: next}
	for _, id := range ids {
		v := s.Volumes[id]
		nodes := &csi.ListVolumesResponse_VolumeStatus{PublishedNodeIds: slices.Sorted(maps.Keys(v.Attachments))}
		out.Entries = append(out.Entries, &csi.ListVolumesResponse_Entry{Volume: v.message(), Status: nodes})
	}
	return out, err
}

func (s *snapshot) message() *csi.Snapshot {
	return &csi.Snapshot{SnapshotId: s.ID, SourceVolumeId: s.Source, SizeBytes: s.Size, CreationTime: timestamppb.New(s.Time), ReadyToUse: true}
}

func (*plugin) CreateSnapshot(ctx context.Context, r *csi.CreateSnapshotRequest) (*csi.CreateSnapshotResponse, error) {
	if r.Name == "" || r.SourceVolumeId == "" {
		return nil, missing("a name and a volume")
	}
	s := stateOf(ctx)
	for _, old := range s.Snapshots {
		if old.Name == r.Name && old.Source != r.SourceVolumeId {
			return nil, status.Errorf(codes.AlreadyExists, "snapshot %q is of another volume", r.Name)
		}
		if old.Name == r.Name {
			return &csi.CreateSnapshotResponse{Snapshot: old.message()}, nil
		}
	}
	v, err := s.volume(r.SourceVolumeId)
	if err != nil {
		return nil, err
	}
	snap := &snapshot{ID: s.newID("snap"), Name: r.Name, Source: v.ID, Size: v.Capacity, Time: time.Now()}
	s.Snapshots[snap.ID] = snap
	return &csi.CreateSnapshotResponse{Snapshot: snap.message()}, replaceDir(s.snapshotDir(snap.ID), s.volumeDir(v.ID))
}

func (*plugin) DeleteSnapshot(ctx context.Context, r *csi.DeleteSnapshotRequest) (*csi.DeleteSnapshotResponse, error) {
	if r.SnapshotId == "" {
		return nil, missing("a snapshot")
	}
	s := stateOf(ctx)
	if s.Snapshots[r.SnapshotId] == nil {
		return &csi.DeleteSnapshotResponse{}, nil
	}
	delete(s.Snapshots, r.SnapshotId)
	return &csi.DeleteSnapshotResponse{}, os.RemoveAll(s.snapshotDir(r.SnapshotId))
}

func (*plugin) ListSnapshots(ctx context.Context, r *csi.ListSnapshotsRequest) (*csi.ListSnapshotsResponse, error) {
	s := stateOf(ctx)
	var matching []string
	for id, snap := range s.Snapshots {
		if cmp.Or(r.SnapshotId, id) == id && cmp.Or(r.SourceVolumeId, snap.Source) == snap.Source {
			matching = append(matching, id)
		}
	}
	ids, next, err := page(matching, r.StartingToken, r.MaxEntries)
	out := &csi.ListSnapshotsResponse{NextToken: next}
	for _, id := range ids {
		out.Entries = append(out.Entries, &csi.ListSnapshotsResponse_Entry{Snapshot: s.Snapshots[id].message()})
	}
	return out, err
}

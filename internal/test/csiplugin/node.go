package main

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"slices"

	"github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func (p *plugin) NodeGetCapabilities(context.Context, *csi.NodeGetCapabilitiesRequest) (*csi.NodeGetCapabilitiesResponse, error) {
	types := []csi.NodeServiceCapability_RPC_Type{csi.NodeServiceCapability_RPC_EXPAND_VOLUME, csi.NodeServiceCapability_RPC_SINGLE_NODE_MULTI_WRITER}
	if p.stages {
		types = append(types, csi.NodeServiceCapability_RPC_STAGE_UNSTAGE_VOLUME)
	}
	out := new(csi.NodeGetCapabilitiesResponse)
	for _, t := range types {
		rpc := &csi.NodeServiceCapability_Rpc{Rpc: &csi.NodeServiceCapability_RPC{Type: t}}
		out.Capabilities = append(out.Capabilities, &csi.NodeServiceCapability{Type: rpc})
	}
	return out, nil
}

func (p *plugin) NodeGetInfo(context.Context, *csi.NodeGetInfoRequest) (*csi.NodeGetInfoResponse, error) {
	out := &csi.NodeGetInfoResponse{NodeId: p.node, MaxVolumesPerNode: p.maxVolumes}
	if p.zone != "" {
		out.AccessibleTopology = &csi.Topology{Segments: map[string]string{zoneKey: p.zone}}
	}
	return out, nil
}

// mountRequest is what the requests to stage and to publish have in common.
type mountRequest interface {
	GetVolumeId() string
	GetVolumeCapability() *csi.VolumeCapability
	GetPublishContext() map[string]string
	GetVolumeContext() map[string]string
}

// admit checks that this node may use a volume, and describes the mount at path.
func (p *plugin) admit(s *state, r mountRequest, path string) (*volume, *mount, error) {
	c := r.GetVolumeCapability()
	if r.GetVolumeId() == "" || path == "" || !complete(c) {
		return nil, nil, missing("a volume, a path and a capability")
	}
	v, err := s.volume(r.GetVolumeId())
	if err != nil {
		return nil, nil, err
	}
	m := &mount{Node: p.node, Path: path, Mode: c.AccessMode.Mode, FSType: c.GetMount().GetFsType(), Flags: c.GetMount().GetMountFlags()}
	if p.attaches {
		a := v.Attachments[p.node]
		if a == nil {
			return nil, nil, violate(codes.FailedPrecondition, "the volume is not attached to this node")
		}
		if token := r.GetPublishContext()[tokenKey]; token != a.Token {
			return nil, nil, violate(codes.InvalidArgument, "the publish context is %q, want %q", token, a.Token)
		}
	}
	for _, other := range s.liveMounts(v) {
		if other.Node != p.node && (!spansNodes(m.Mode) || !spansNodes(other.Mode)) {
			return nil, nil, violate(codes.FailedPrecondition, "the volume is still mounted on %s", other.Node)
		}
	}
	return v, m, v.checkContext(r.GetVolumeContext())
}

// at returns a predicate that matches this node's mount at a path. An empty path matches any of its mounts.
func (p *plugin) at(path string) func(*mount) bool {
	return func(m *mount) bool { return m.Node == p.node && (path == "" || m.Path == path) }
}

func (p *plugin) NodeStageVolume(ctx context.Context, r *csi.NodeStageVolumeRequest) (*csi.NodeStageVolumeResponse, error) {
	if !p.stages {
		return nil, violate(codes.Unimplemented, "the plugin does not stage volumes")
	}
	s := stateOf(ctx)
	v, m, err := p.admit(s, r, r.StagingTargetPath)
	if err != nil {
		return nil, err
	}
	if info, err := os.Stat(m.Path); err != nil || !info.IsDir() {
		return nil, violate(codes.FailedPrecondition, "the caller has not made the directory %s", m.Path)
	}
	i := slices.IndexFunc(v.Staged, p.at(""))
	if i < 0 {
		v.Staged = append(v.Staged, m)
	} else if old := v.Staged[i]; old.Path != m.Path || old.Mode != m.Mode {
		return nil, violate(codes.AlreadyExists, "the volume is staged at %s as %v", old.Path, old.Mode)
	}
	if err := s.save(); err != nil {
		return nil, err
	}
	return &csi.NodeStageVolumeResponse{}, bind(filepath.Join(s.volumeDir(v.ID), "data"), m.Path, false)
}

func (p *plugin) NodeUnstageVolume(ctx context.Context, r *csi.NodeUnstageVolumeRequest) (*csi.NodeUnstageVolumeResponse, error) {
	if !p.stages {
		return nil, violate(codes.Unimplemented, "the plugin does not stage volumes")
	}
	if r.VolumeId == "" || r.StagingTargetPath == "" {
		return nil, missing("a volume and a path")
	}
	// Tolerate an unknown volume: a node that was cut off may come back and unstage it after it was deleted.
	v := cmp.Or(stateOf(ctx).Volumes[r.VolumeId], new(volume))
	if i := slices.IndexFunc(v.Published, p.at("")); i >= 0 {
		return nil, violate(codes.FailedPrecondition, "the volume is still published at %s", v.Published[i].Path)
	}
	v.Staged = slices.DeleteFunc(v.Staged, p.at(r.StagingTargetPath))
	return &csi.NodeUnstageVolumeResponse{}, unbind(r.StagingTargetPath)
}

func (p *plugin) NodePublishVolume(ctx context.Context, r *csi.NodePublishVolumeRequest) (*csi.NodePublishVolumeResponse, error) {
	s := stateOf(ctx)
	v, m, err := p.admit(s, r, r.TargetPath)
	if err != nil {
		return nil, err
	}
	m.ReadOnly = r.Readonly || onlyReads(m.Mode)
	if err := p.checkPublish(s, v, m, r.StagingTargetPath); err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(v.Published, p.at(m.Path)); i >= 0 {
		m = v.Published[i]
	} else {
		v.Published = append(v.Published, m)
	}
	if err := s.save(); err != nil {
		return nil, err
	}
	if r.VolumeCapability.GetBlock() != nil {
		return &csi.NodePublishVolumeResponse{}, publishDevice(s, v, m)
	}
	if err := os.MkdirAll(m.Path, 0o755); err != nil {
		return nil, err
	}
	source := cmp.Or(r.StagingTargetPath, filepath.Join(s.volumeDir(v.ID), "data"))
	return &csi.NodePublishVolumeResponse{}, bind(source, m.Path, m.ReadOnly)
}

func (p *plugin) checkPublish(s *state, v *volume, m *mount, stagingPath string) error {
	if p.stages && (stagingPath == "" || !slices.ContainsFunc(v.Staged, p.at(stagingPath)) || !isMounted(stagingPath)) {
		return violate(codes.FailedPrecondition, "the volume is not staged at %q", stagingPath)
	}
	if !p.stages && stagingPath != "" {
		return violate(codes.InvalidArgument, "the plugin does not stage volumes")
	}
	if _, err := os.Stat(filepath.Dir(m.Path)); err != nil {
		return violate(codes.FailedPrecondition, "the caller has not made the parent of %s", m.Path)
	}
	if a := v.Attachments[p.node]; a != nil && a.ReadOnly && !m.ReadOnly {
		return violate(codes.FailedPrecondition, "the volume is attached read-only")
	}
	for _, other := range v.Published {
		switch {
		case p.at(m.Path)(other):
			if other.ReadOnly != m.ReadOnly {
				return violate(codes.AlreadyExists, "the volume is published there with read-only %v", other.ReadOnly)
			}
		case !s.isDown(other.Node) && (m.excludes(other) || other.excludes(m)):
			return violate(codes.FailedPrecondition, "the volume is %v, and still published on %s at %s", m.Mode, other.Node, other.Path)
		}
	}
	return nil
}

// excludes reports whether the access mode of m forbids another published mount. With SINGLE_NODE_WRITER it allows
// readers, as real plugins do.
func (m *mount) excludes(other *mount) bool {
	bothWrite := !m.ReadOnly && !other.ReadOnly
	switch m.Mode {
	case csi.VolumeCapability_AccessMode_SINGLE_NODE_SINGLE_WRITER:
		return true
	case csi.VolumeCapability_AccessMode_SINGLE_NODE_WRITER:
		return bothWrite
	case csi.VolumeCapability_AccessMode_MULTI_NODE_SINGLE_WRITER:
		return bothWrite && m.Node != other.Node
	}
	return false
}

func (p *plugin) NodeUnpublishVolume(ctx context.Context, r *csi.NodeUnpublishVolumeRequest) (*csi.NodeUnpublishVolumeResponse, error) {
	if r.VolumeId == "" || r.TargetPath == "" {
		return nil, missing("a volume and a path")
	}
	if err := unbind(r.TargetPath); err != nil {
		return nil, err
	}
	v := cmp.Or(stateOf(ctx).Volumes[r.VolumeId], new(volume))
	if i := slices.IndexFunc(v.Published, p.at(r.TargetPath)); i >= 0 {
		releaseDevice(stateOf(ctx), v, v.Published[i])
		v.Published = slices.Delete(v.Published, i, i+1)
	}
	if err := os.Remove(r.TargetPath); err != nil && !os.IsNotExist(err) {
		return nil, err
	}
	return &csi.NodeUnpublishVolumeResponse{}, nil
}

func (p *plugin) NodeExpandVolume(ctx context.Context, r *csi.NodeExpandVolumeRequest) (*csi.NodeExpandVolumeResponse, error) {
	if r.VolumeId == "" || r.VolumePath == "" {
		return nil, missing("a volume and a path")
	}
	s := stateOf(ctx)
	v, err := s.volume(r.VolumeId)
	if err != nil {
		return nil, err
	}
	if !slices.ContainsFunc(slices.Concat(v.Staged, v.Published), p.at(r.VolumePath)) {
		return nil, violate(codes.NotFound, "the volume is neither staged nor published at %s", r.VolumePath)
	}
	if r.CapacityRange.GetRequiredBytes() > v.Capacity {
		return nil, violate(codes.OutOfRange, "the controller has not expanded the volume beyond %d bytes", v.Capacity)
	}
	for _, m := range v.Published {
		if m.Node != p.node || m.Device == "" {
			continue
		}
		if err := growDevice(s, v, m); err != nil {
			return nil, status.Error(codes.Internal, err.Error())
		}
	}
	v.NodeCapacity = v.Capacity
	return &csi.NodeExpandVolumeResponse{CapacityBytes: v.Capacity}, nil
}

package serve

import (
	"context"

	"github.com/steppe-project/steppe/plugins"
	"github.com/steppe-project/steppe/plugins/wire"
	"github.com/steppe-project/steppe/plugins/wire/base"
	"github.com/steppe-project/steppe/plugins/wire/storage"
	"google.golang.org/grpc"
)

// Storage serves p until the host ends the process, like Driver.
func Storage(p plugins.Storage) {
	run(func(s *grpc.Server) { RegisterStorage(s, p) })
}

// RegisterStorage adds the services of a storage plugin to s.
func RegisterStorage(s grpc.ServiceRegistrar, p plugins.Storage) {
	base.RegisterBasePluginServer(s, &baseServer{impl: p})
	server := &storageServer{impl: p}
	server.mounter, _ = p.(plugins.VolumeMounter)
	if server.mounter != nil {
		server.attacher, _ = p.(plugins.VolumeAttacher)
	}
	storage.RegisterStorageServer(s, server)
}

type storageServer struct {
	storage.UnimplementedStorageServer
	impl plugins.Storage
	// These are nil if impl does not implement the interface.
	mounter  plugins.VolumeMounter
	attacher plugins.VolumeAttacher
}

func (s *storageServer) CreateVolume(ctx context.Context, r *storage.CreateVolumeRequest) (*storage.CreateVolumeResponse, error) {
	path, err := s.impl.CreateVolume(ctx, r.Id, r.Parameters)
	return &storage.CreateVolumeResponse{Path: path}, wire.ToError(err)
}

func (s *storageServer) DeleteVolume(ctx context.Context, r *storage.DeleteVolumeRequest) (*storage.DeleteVolumeResponse, error) {
	return &storage.DeleteVolumeResponse{}, wire.ToError(s.impl.DeleteVolume(ctx, r.Id))
}

func (s *storageServer) Capabilities(context.Context, *storage.CapabilitiesRequest) (*storage.CapabilitiesResponse, error) {
	return &storage.CapabilitiesResponse{Mount: s.mounter != nil, Attach: s.attacher != nil}, nil
}

func (s *storageServer) MountVolume(ctx context.Context, r *storage.MountVolumeRequest) (*storage.MountVolumeResponse, error) {
	if s.mounter == nil {
		return s.UnimplementedStorageServer.MountVolume(ctx, r)
	}
	return &storage.MountVolumeResponse{}, wire.ToError(s.mounter.MountVolume(ctx, wire.FromSharedVolume(r.Volume), r.Target))
}

func (s *storageServer) UnmountVolume(ctx context.Context, r *storage.UnmountVolumeRequest) (*storage.UnmountVolumeResponse, error) {
	if s.mounter == nil {
		return s.UnimplementedStorageServer.UnmountVolume(ctx, r)
	}
	return &storage.UnmountVolumeResponse{}, wire.ToError(s.mounter.UnmountVolume(ctx, r.Id, r.Target))
}

func (s *storageServer) AttachVolume(ctx context.Context, r *storage.AttachVolumeRequest) (*storage.AttachVolumeResponse, error) {
	if s.attacher == nil {
		return s.UnimplementedStorageServer.AttachVolume(ctx, r)
	}
	attachment, err := s.attacher.AttachVolume(ctx, wire.FromSharedVolume(r.Volume), r.NodeId)
	return &storage.AttachVolumeResponse{Attachment: attachment}, wire.ToError(err)
}

func (s *storageServer) DetachVolume(ctx context.Context, r *storage.DetachVolumeRequest) (*storage.DetachVolumeResponse, error) {
	if s.attacher == nil {
		return s.UnimplementedStorageServer.DetachVolume(ctx, r)
	}
	return &storage.DetachVolumeResponse{}, wire.ToError(s.attacher.DetachVolume(ctx, wire.FromSharedVolume(r.Volume), r.NodeId))
}

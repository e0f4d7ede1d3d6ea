package proxy

import (
	"context"
	"errors"

	"github.com/steppe-project/steppe/plugins"
	"github.com/steppe-project/steppe/plugins/wire"
	"github.com/steppe-project/steppe/plugins/wire/storage"
	"google.golang.org/grpc"
)

// Storage is the client of a storage plugin. It has all optional methods; Capabilities says which of them work.
type Storage struct {
	*Base
	client storage.StorageClient
}

// NewStorage returns a client that uses conn. The caller remains responsible for closing conn.
func NewStorage(conn grpc.ClientConnInterface) *Storage {
	return &Storage{Base: NewBase(conn), client: storage.NewStorageClient(conn)}
}

// CreateVolume implements plugins.Storage.
func (s *Storage) CreateVolume(ctx context.Context, id string, parameters map[string]string) (string, error) {
	reply, err := s.client.CreateVolume(ctx, &storage.CreateVolumeRequest{Id: id, Parameters: parameters})
	return reply.GetPath(), wire.FromError(err)
}

// DeleteVolume implements plugins.Storage.
func (s *Storage) DeleteVolume(ctx context.Context, id string) error {
	_, err := s.client.DeleteVolume(ctx, &storage.DeleteVolumeRequest{Id: id})
	return wire.FromError(err)
}

// Capabilities asks the plugin which optional calls it supports. A plugin that predates those calls supports none.
func (s *Storage) Capabilities(ctx context.Context) (plugins.StorageCapabilities, error) {
	reply, err := s.client.Capabilities(ctx, &storage.CapabilitiesRequest{})
	err = wire.FromError(err)
	if errors.Is(err, errors.ErrUnsupported) {
		return plugins.StorageCapabilities{}, nil
	}
	return plugins.StorageCapabilities{Mount: reply.GetMount(), Attach: reply.GetMount() && reply.GetAttach()}, err
}

// MountVolume implements plugins.VolumeMounter.
func (s *Storage) MountVolume(ctx context.Context, v *plugins.SharedVolume, target string) error {
	_, err := s.client.MountVolume(ctx, &storage.MountVolumeRequest{Volume: wire.ToSharedVolume(v), Target: target})
	return wire.FromError(err)
}

// UnmountVolume implements plugins.VolumeMounter.
func (s *Storage) UnmountVolume(ctx context.Context, id, target string) error {
	_, err := s.client.UnmountVolume(ctx, &storage.UnmountVolumeRequest{Id: id, Target: target})
	return wire.FromError(err)
}

// AttachVolume implements plugins.VolumeAttacher.
func (s *Storage) AttachVolume(ctx context.Context, v *plugins.SharedVolume, nodeID string) (map[string]string, error) {
	reply, err := s.client.AttachVolume(ctx, &storage.AttachVolumeRequest{Volume: wire.ToSharedVolume(v), NodeId: nodeID})
	return reply.GetAttachment(), wire.FromError(err)
}

// DetachVolume implements plugins.VolumeAttacher.
func (s *Storage) DetachVolume(ctx context.Context, v *plugins.SharedVolume, nodeID string) error {
	_, err := s.client.DetachVolume(ctx, &storage.DetachVolumeRequest{Volume: wire.ToSharedVolume(v), NodeId: nodeID})
	return wire.FromError(err)
}

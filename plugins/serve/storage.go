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
	storage.RegisterStorageServer(s, &storageServer{impl: p})
}

type storageServer struct {
	storage.UnimplementedStorageServer
	impl plugins.Storage
}

func (s *storageServer) CreateVolume(ctx context.Context, r *storage.CreateVolumeRequest) (*storage.CreateVolumeResponse, error) {
	path, err := s.impl.CreateVolume(ctx, r.Id, r.Parameters)
	return &storage.CreateVolumeResponse{Path: path}, wire.ToError(err)
}

func (s *storageServer) DeleteVolume(ctx context.Context, r *storage.DeleteVolumeRequest) (*storage.DeleteVolumeResponse, error) {
	return &storage.DeleteVolumeResponse{}, wire.ToError(s.impl.DeleteVolume(ctx, r.Id))
}

package proxy_test

import (
	"errors"
	"testing"

	"google.golang.org/grpc"

	"github.com/steppe-project/steppe/plugins"
	"github.com/steppe-project/steppe/plugins/proxy"
	"github.com/steppe-project/steppe/plugins/serve"
	"github.com/steppe-project/steppe/plugins/wire/storage"
)

func TestStorageWithoutOptionalCalls(t *testing.T) {
	released := storage.Storage_ServiceDesc
	released.Methods = released.Methods[:2] // CreateVolume and DeleteVolume
	for name, register := range map[string]func(*grpc.Server){
		"released": func(s *grpc.Server) { s.RegisterService(&released, storage.UnimplementedStorageServer{}) },
		"current":  func(s *grpc.Server) { serve.RegisterStorage(s, struct{ plugins.Storage }{}) },
	} {
		t.Run(name, func(t *testing.T) {
			s := proxy.NewStorage(connect(t, register))
			ctx := deadline(t)
			if has, err := s.Capabilities(ctx); err != nil || has != (plugins.StorageCapabilities{}) {
				t.Errorf("Capabilities: %+v, %v", has, err)
			}
			v := &plugins.SharedVolume{ID: "v"}
			_, attachErr := s.AttachVolume(ctx, v, "node")
			for i, err := range []error{attachErr, s.DetachVolume(ctx, v, "node"), s.MountVolume(ctx, v, "/target"), s.UnmountVolume(ctx, v.ID, "/target")} {
				if !errors.Is(err, errors.ErrUnsupported) {
					t.Errorf("call %d: %v", i, err)
				}
			}
		})
	}
}

package serve

import (
	"context"
	"errors"
	"io"

	"github.com/steppe-project/steppe/plugins"
	"github.com/steppe-project/steppe/plugins/wire"
	"github.com/steppe-project/steppe/plugins/wire/base"
	"github.com/steppe-project/steppe/plugins/wire/driver"
	"github.com/steppe-project/steppe/plugins/wire/network"
	"google.golang.org/grpc"
)

// RegisterNetwork adds the services of a network plugin to s.
func RegisterNetwork(s grpc.ServiceRegistrar, n plugins.Network) {
	base.RegisterBasePluginServer(s, &baseServer{impl: n})
	network.RegisterNetworkServer(s, &networkServer{impl: n})
}

type networkServer struct {
	network.UnimplementedNetworkServer
	impl plugins.Network
}

func (s *networkServer) Fingerprint(_ *network.FingerprintRequest, stream grpc.ServerStreamingServer[driver.FingerprintResponse]) error {
	in, err := s.impl.Fingerprint(stream.Context())
	if err != nil {
		return wire.ToError(err)
	}
	return forward(stream, in, wire.ToFingerprint)
}

func (s *networkServer) Attach(ctx context.Context, r *network.AttachRequest) (*network.AttachResponse, error) {
	status, err := s.impl.Attach(ctx, wire.FromNetworkRequest(r))
	return wire.ToNetworkStatus(status), wire.ToError(err)
}

func (s *networkServer) Check(ctx context.Context, r *network.CheckRequest) (*network.CheckResponse, error) {
	return &network.CheckResponse{}, wire.ToError(s.impl.Check(ctx, r.Id))
}

func (s *networkServer) Detach(ctx context.Context, r *network.DetachRequest) (*network.DetachResponse, error) {
	return &network.DetachResponse{}, wire.ToError(s.impl.Detach(ctx, r.Id))
}

func (s *networkServer) Attached(ctx context.Context, _ *network.AttachedRequest) (*network.AttachedResponse, error) {
	ids, err := s.impl.Attached(ctx)
	return &network.AttachedResponse{Ids: ids}, wire.ToError(err)
}

func (s *networkServer) SyncServices(stream grpc.ClientStreamingServer[network.ServiceUpdate, network.SyncServicesResponse]) error {
	balancer, ok := s.impl.(plugins.ServiceBalancer)
	if !ok {
		return s.UnimplementedNetworkServer.SyncServices(stream)
	}
	u := &plugins.ServiceUpdate{}
	if err := receiveAll(stream, func(part *network.ServiceUpdate) { wire.AddServiceUpdate(u, part) }); err != nil {
		return err
	}
	if err := balancer.SyncServices(stream.Context(), u); err != nil {
		return wire.ToError(err)
	}
	return stream.SendAndClose(&network.SyncServicesResponse{})
}

func (s *networkServer) SyncMesh(ctx context.Context, u *network.MeshUpdate) (*network.MeshStatus, error) {
	provider, ok := s.impl.(plugins.MeshProvider)
	if !ok {
		return s.UnimplementedNetworkServer.SyncMesh(ctx, u)
	}
	status, err := provider.SyncMesh(ctx, wire.FromMeshUpdate(u))
	if err != nil {
		return nil, wire.ToError(err)
	}
	return wire.ToMeshStatus(status), nil
}

func (s *networkServer) ProbeMesh(ctx context.Context, r *network.ProbeMeshRequest) (*network.ProbeMeshResponse, error) {
	provider, ok := s.impl.(plugins.MeshProvider)
	if !ok {
		return s.UnimplementedNetworkServer.ProbeMesh(ctx, r)
	}
	links, err := provider.ProbeMesh(ctx, r.GetIds())
	return wire.ToMeshLinks(links), wire.ToError(err)
}

// receiveAll passes each message of a stream to add.
func receiveAll[Request, Response any](stream grpc.ClientStreamingServer[Request, Response], add func(*Request)) error {
	for {
		part, err := stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		add(part)
	}
}

func (s *networkServer) SyncPolicy(stream grpc.ClientStreamingServer[network.PolicyUpdate, network.SyncPolicyResponse]) error {
	enforcer, ok := s.impl.(plugins.PolicyEnforcer)
	if !ok {
		return s.UnimplementedNetworkServer.SyncPolicy(stream)
	}
	u := &plugins.PolicyUpdate{}
	if err := receiveAll(stream, func(part *network.PolicyUpdate) { wire.AddPolicyUpdate(u, part) }); err != nil {
		return err
	}
	if err := enforcer.SyncPolicy(stream.Context(), u); err != nil {
		return wire.ToError(err)
	}
	return stream.SendAndClose(&network.SyncPolicyResponse{})
}

func (s *networkServer) Refused(ctx context.Context, r *network.RefusedRequest) (*network.RefusedResponse, error) {
	enforcer, ok := s.impl.(plugins.PolicyEnforcer)
	if !ok {
		return s.UnimplementedNetworkServer.Refused(ctx, r)
	}
	inbound, outbound, err := enforcer.Refused(ctx, r.GetGuardId())
	return &network.RefusedResponse{Inbound: inbound, Outbound: outbound}, wire.ToError(err)
}

package proxy

import (
	"context"
	"errors"
	"io"
	"iter"
	"slices"

	"google.golang.org/grpc"

	"github.com/steppe-project/steppe/plugins"
	"github.com/steppe-project/steppe/plugins/wire"
	"github.com/steppe-project/steppe/plugins/wire/network"
)

// Network is the client of a network plugin.
type Network struct {
	*Base
	client network.NetworkClient
}

var (
	_ plugins.Network         = (*Network)(nil)
	_ plugins.ServiceBalancer = (*Network)(nil)
)

// NewNetwork returns a client that uses conn. The caller remains responsible for closing conn.
func NewNetwork(conn grpc.ClientConnInterface) *Network {
	return &Network{Base: NewBase(conn), client: network.NewNetworkClient(conn)}
}

// Fingerprint implements plugins.Fingerprinter.
func (n *Network) Fingerprint(ctx context.Context) (<-chan *plugins.Fingerprint, error) {
	stream, err := n.client.Fingerprint(ctx, &network.FingerprintRequest{})
	if err != nil {
		return nil, wire.FromError(err)
	}
	return pump(ctx, stream, true, wire.FromFingerprint)
}

// Attach implements plugins.NetworkAttacher.
func (n *Network) Attach(ctx context.Context, r *plugins.NetworkRequest) (*plugins.NetworkStatus, error) {
	reply, err := n.client.Attach(ctx, wire.ToNetworkRequest(r))
	if err != nil {
		return nil, wire.FromError(err)
	}
	if reply.Path == "" {
		return nil, errors.New("the plugin made the network but does not say where its namespace is")
	}
	return wire.FromNetworkStatus(reply), nil
}

// Check implements plugins.NetworkAttacher.
func (n *Network) Check(ctx context.Context, id string) error {
	_, err := n.client.Check(ctx, &network.CheckRequest{Id: id})
	return wire.FromError(err)
}

// Detach implements plugins.NetworkAttacher.
func (n *Network) Detach(ctx context.Context, id string) error {
	_, err := n.client.Detach(ctx, &network.DetachRequest{Id: id})
	return wire.FromError(err)
}

// Attached implements plugins.NetworkAttacher.
func (n *Network) Attached(ctx context.Context) ([]string, error) {
	r, err := n.client.Attached(ctx, &network.AttachedRequest{})
	return r.GetIds(), wire.FromError(err)
}

// SyncServices implements plugins.ServiceBalancer. It returns errors.ErrUnsupported if the plugin is not a
// balancer.
func (n *Network) SyncServices(ctx context.Context, u *plugins.ServiceUpdate) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := n.client.SyncServices(ctx)
	if err != nil {
		return wire.FromError(err)
	}
	return sendAll(stream, wire.ToServiceUpdate(u))
}

// sendAll sends the messages of a stream, and waits for its outcome.
func sendAll[Request, Response any](stream grpc.ClientStreamingClient[Request, Response], parts iter.Seq[*Request]) error {
	for part := range parts {
		if err := stream.Send(part); errors.Is(err, io.EOF) {
			break // CloseAndRecv returns the cause
		} else if err != nil {
			return wire.FromError(err)
		}
	}
	_, err := stream.CloseAndRecv()
	return wire.FromError(err)
}

// SyncMesh implements plugins.MeshProvider. It returns errors.ErrUnsupported if the plugin is not such a provider.
func (n *Network) SyncMesh(ctx context.Context, u *plugins.MeshUpdate) (*plugins.MeshStatus, error) {
	status, err := n.client.SyncMesh(ctx, wire.ToMeshUpdate(u))
	if err != nil {
		return nil, wire.FromError(err)
	}
	return wire.FromMeshStatus(status), nil
}

// ProbeMesh implements plugins.MeshProvider.
func (n *Network) ProbeMesh(ctx context.Context, ids []string) ([]plugins.MeshLink, error) {
	r, err := n.client.ProbeMesh(ctx, &network.ProbeMeshRequest{Ids: ids})
	return wire.FromMeshLinks(r), wire.FromError(err)
}

// SyncPolicy implements plugins.PolicyEnforcer. It returns errors.ErrUnsupported if the plugin is not an enforcer.
func (n *Network) SyncPolicy(ctx context.Context, u *plugins.PolicyUpdate) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := n.client.SyncPolicy(ctx)
	if err != nil {
		return wire.FromError(err)
	}
	return sendAll(stream, slices.Values(wire.ToPolicyUpdate(u)))
}

// Refused implements plugins.PolicyEnforcer.
func (n *Network) Refused(ctx context.Context, guardID string) (inbound, outbound uint64, err error) {
	r, err := n.client.Refused(ctx, &network.RefusedRequest{GuardId: guardID})
	return r.GetInbound(), r.GetOutbound(), wire.FromError(err)
}

package msg

import (
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model/mesh"
)

// The calls between a node and the servers about the cluster's network.
var (
	// MeshJoin registers a node as a peer of the overlay network. The IP address blocks assigned to the node reach it later,
	// through the service catalogue.
	MeshJoin = rpc.Method[MeshJoinRequest, WriteMeta]{Name: "Mesh.Join", Forward: rpc.Leader, Idempotent: true, Inside: true, Needs: rpc.NodeOnly}
	// MeshObserve returns the caller's source address as the server sees it. It is not forwarded to the leader.
	MeshObserve = rpc.Method[MeshObserveRequest, MeshObserveResponse]{Name: "Mesh.Observe", Idempotent: true, Inside: true, Needs: rpc.NodeOnly}
	// ClientMeshProbe asks a node to test its WireGuard tunnels to other nodes.
	ClientMeshProbe = rpc.Method[MeshProbeRequest, MeshProbeResponse]{Name: "Client.MeshProbe", Needs: nodeRead}
)

// MeshJoinRequest describes a node's WireGuard endpoint. The servers ignore Peer.NodeID and Peer.Blocks.
type MeshJoinRequest struct {
	NodeProof
	Peer mesh.Peer
	// Blocks is the number of address blocks that the node needs. Blocks that it already has are never taken away.
	Blocks int
}

// MeshObserveRequest is the empty request of MeshObserve.
type MeshObserveRequest struct{}

// MeshObserveResponse has an IP address. It is empty if the caller is in the server's own process.
type MeshObserveResponse struct{ Address string }

// MeshProbeRequest asks the node NodeID about its links to some peers, or to all if Peers is empty.
type MeshProbeRequest struct {
	QueryOptions
	NodeID string
	Peers  []string
}

// MeshProbeResponse answers a MeshProbeRequest within about five seconds.
type MeshProbeResponse struct {
	QueryMeta
	// Kernel is set if the node uses the kernel's WireGuard.
	Kernel bool
	Links  []mesh.Link
}

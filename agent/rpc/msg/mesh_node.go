package msg

import (
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model/mesh"
)

// The calls between a node and the servers about the cluster's network.
var (
	// MeshJoin stores a node's Peer. The node learns its blocks from the catalogue.
	MeshJoin = rpc.Method[MeshJoinRequest, WriteMeta]{Name: "Mesh.Join", Forward: rpc.Leader, Idempotent: true, Inside: true, Needs: rpc.NodeOnly}
	// MeshObserve is answered by the server that gets it, with the address that the call came from.
	MeshObserve = rpc.Method[MeshObserveRequest, MeshObserveResponse]{Name: "Mesh.Observe", Idempotent: true, Inside: true, Needs: rpc.NodeOnly}
	// ClientMeshProbe has a node test its tunnels.
	ClientMeshProbe = rpc.Method[MeshProbeRequest, MeshProbeResponse]{Name: "Client.MeshProbe", Needs: nodeRead}
)

// MeshJoinRequest describes a node's end of the tunnel. The servers ignore Peer.NodeID and Peer.Blocks.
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

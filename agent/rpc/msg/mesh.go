package msg

import (
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model/mesh"
)

// Methods with which operators read and configure the cluster's overlay network.
var (
	MeshStatus = rpc.Method[StatusRequest, MeshStatusResponse]{Name: "Mesh.Status", Forward: rpc.LeaderOrStale, Needs: nodeRead}
	MeshSet    = rpc.Method[MeshSetRequest, MeshSetResponse]{Name: "Mesh.Set", Forward: rpc.Leader, Keyed: true, Needs: operatorWrite}
)

// MeshStatusResponse describes the network.
type MeshStatusResponse struct {
	QueryMeta
	Status *mesh.Status
}

// MeshSetRequest replaces the network's settings. An empty range or a port of 0 keeps the current value. With CAS,
// Config.ModifyIndex must be the current one.
type MeshSetRequest struct {
	WriteOptions
	Config mesh.Config
	CAS    bool
}

// MeshSetResponse has the settings that are stored.
type MeshSetResponse struct {
	WriteMeta
	Config mesh.Config
}

// Claims implements rpc.NodeRequest. It names no node to check against the caller, because any node may ask for its own address.
func (r *MeshObserveRequest) Claims() (nodeIDs, allocIDs []string) { return nil, nil }

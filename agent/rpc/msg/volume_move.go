package msg

import (
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/copies"
	"github.com/steppe-project/steppe/model/operation"
)

// The methods that change where a host volume and its copies are.
var (
	VolumeSet = rpc.Method[VolumeSetRequest, VolumeResponse]{Name: "HostVolume.Set",
		Forward: rpc.Leader, Idempotent: true, Needs: named(acl.HostVolumeCreate)}
	VolumeMove = rpc.Method[VolumeMoveRequest, VolumeMoveResponse]{Name: "HostVolume.Move",
		Forward: rpc.Leader, Idempotent: true, Needs: named(acl.HostVolumeCreate)}
	VolumePromote = rpc.Method[VolumePromoteRequest, VolumePromoteResponse]{Name: "HostVolume.Promote", Forward: rpc.Leader, Needs: named(acl.HostVolumeDelete)}

	// ClientSuspension waits until a node has stopped the tasks of the given suspended allocations, and has saved that state so
	// that an agent restart will not start them again.
	ClientSuspension = rpc.Method[SuspensionRequest, BoolResponse]{Name: "ClientVolume.AwaitSuspension", Idempotent: true, Inside: true, Needs: rpc.ServerOnly}
)

// VolumeSetRequest changes the settings of a volume.
type VolumeSetRequest struct {
	WriteOptions
	ID     string
	Change copies.Change
}

// VolumeMoveRequest starts or cancels the move of a volume to another node. Volumes that must be on the same node move with it.
// If NodeID is empty, the servers choose the node.
type VolumeMoveRequest struct {
	WriteOptions
	ID, NodeID string
	Cancel     bool
}

// VolumeMoveResponse lists the volumes that move.
type VolumeMoveResponse struct {
	WriteMeta
	Volumes []*model.HostVolume
	// Operation ends when the volumes have moved, and their services serve. A drain's move has none.
	Operation *operation.Operation `json:",omitempty"`
}

// VolumePromoteRequest promotes the standby copy of a volume, and of the volumes that must stay on the same node. DryRun only
// reports what would happen. Unless AcceptLoss is set, the request is refused if writes would be lost. Force promotes the
// standbys as they are, even though the volumes' current node is reachable.
type VolumePromoteRequest struct {
	WriteOptions
	ID                        string
	DryRun, AcceptLoss, Force bool
}

// VolumePromoteResponse describes the result of making a volume's standby copy the primary.
type VolumePromoteResponse struct {
	WriteMeta
	Promotion copies.Promotion
}

// SuspensionRequest names the allocations that the log entry at Index has suspended.
type SuspensionRequest struct {
	NodeID   string
	AllocIDs []string
	Index    uint64
}

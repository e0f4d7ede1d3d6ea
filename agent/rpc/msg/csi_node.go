package msg

import (
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model"
)

// CSIGrant tells a node whether one of its allocations may mount a volume. The leader answers as soon as the mount is allowed,
// or after a few seconds with the reason why it is not.
var CSIGrant = rpc.Method[CSIGrantRequest, CSIGrantResponse]{Name: "CSIVolume.Grant", Forward: rpc.Leader, Idempotent: true, Inside: true, Needs: rpc.NodeOnly}

// CSIGrantRequest identifies an allocation's volume claim by its VolumeClaim.Request.
type CSIGrantRequest struct {
	NodeProof
	AllocID, Request string
}

// CSIGrantResponse answers a node's request to mount a CSI volume. If the mount is allowed, it has the volume, its secrets and
// its attachment to the node. Otherwise it has the reason to wait.
type CSIGrantResponse struct {
	Volume     *model.CSIVolume
	Attachment *model.CSIAttachment
	Waiting    string
}

func clientCSI(name string) rpc.Method[ClientCSIRequest, ClientCSIResponse] {
	return rpc.Method[ClientCSIRequest, ClientCSIResponse]{Name: "ClientCSI." + name, Idempotent: true, Inside: true, Needs: rpc.ServerOnly}
}

// Calls from the leader to a node that runs a plugin's controller. The volumes in these requests include their secrets.
var (
	// ClientCSICreate makes Volume. The answer's Volume has ExternalID, Capacity, Context and Topologies.
	ClientCSICreate = clientCSI("Create")
	// ClientCSIValidate asks whether Volume exists and has its RequestedCapabilities.
	ClientCSIValidate = clientCSI("Validate")
	ClientCSIDelete   = clientCSI("Delete")
	// ClientCSIExpand grows Volume to its requested capacity. The answer's Volume has Capacity and GrowsOnNode.
	ClientCSIExpand = clientCSI("Expand")
	// ClientCSIAttach gives the node of Attachment access to Volume, and answers with PublishContext.
	ClientCSIAttach = clientCSI("Attach")
	ClientCSIDetach = clientCSI("Detach")
	// ClientCSIVolumes and ClientCSISnapshots list a page. The latter uses the secrets of Snapshot.
	ClientCSIVolumes   = clientCSI("Volumes")
	ClientCSISnapshots = clientCSI("Snapshots")
	// ClientCSICreateSnapshot snapshots the volume Snapshot.ExternalSourceVolumeID, and returns the result in Snapshots.
	ClientCSICreateSnapshot = clientCSI("CreateSnapshot")
	ClientCSIDeleteSnapshot = clientCSI("DeleteSnapshot")
)

// The calls of the leader to a node that a volume is attached to.
var (
	// ClientCSIRelease succeeds only if Volume is neither mounted nor staged on the node, and no allocation there has
	// permission to mount it. The node first removes the mounts of ended allocations. With WritersOnly, read-only mounts may
	// stay.
	ClientCSIRelease = clientCSI("Release")
	// ClientCSIGrow has the node expand its mounts of Volume to Volume.Capacity.
	ClientCSIGrow = clientCSI("Grow")
)

// ClientCSIRequest holds the arguments of all ClientCSI methods.
type ClientCSIRequest struct {
	PluginID    string
	Volume      *model.CSIVolume
	Attachment  *model.CSIAttachment
	Snapshot    *model.CSISnapshot
	WritersOnly bool
	PerPage     int
	NextToken   string
}

// ClientCSIResponse holds the results of all ClientCSI methods.
type ClientCSIResponse struct {
	Volume         *model.CSIVolume
	PublishContext map[string]string
	Volumes        []*model.CSIExternalVolume
	Snapshots      []*model.CSISnapshot
	NextToken      string
}

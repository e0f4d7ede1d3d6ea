package msg

import (
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
)

// Methods that users call.
var (
	VolumeList     = rpc.Method[VolumeQuery, VolumesResponse]{Name: "HostVolume.List", Forward: rpc.LeaderOrStale, Needs: list(acl.HostVolumeRead)}
	VolumeCreate   = rpc.Method[VolumeRequest, VolumeResponse]{Name: "HostVolume.Create", Forward: rpc.Leader, Keyed: true, Needs: named(acl.HostVolumeCreate)}
	VolumeRegister = rpc.Method[VolumeRequest, VolumeResponse]{Name: "HostVolume.Register",
		Forward: rpc.Leader, Keyed: true, Needs: named(acl.HostVolumeRegister)}
	VolumeAdopt = rpc.Method[VolumeRequest, VolumeResponse]{Name: "HostVolume.Adopt", Forward: rpc.Leader,
		Idempotent: true, Needs: named(acl.HostVolumeRegister)}
	VolumeDelete = rpc.Method[VolumeDeleteRequest, WriteMeta]{Name: "HostVolume.Delete", Forward: rpc.Leader, Keyed: true, Needs: named(acl.HostVolumeDelete)}
)

// Methods that agents call.
var (
	// ClientVolume has a node make, check or remove a volume's directory.
	ClientVolume = rpc.Method[ClientVolumeRequest, VolumeResponse]{Name: "ClientVolume.Apply", Idempotent: true, Inside: true, Needs: rpc.ServerOnly}
	// DiskFetch streams to a node the ephemeral disk that one of its allocations inherits from its predecessor. CodeNotFound
	// means that the disk is lost.
	DiskFetch = rpc.StreamMethod[DiskRequest, DiskPart]{Name: "Disk.Fetch", Inside: true, Needs: rpc.NodeOnly}
	// ClientDisk reads the ephemeral disk of an allocation once it has ended.
	ClientDisk = rpc.StreamMethod[model.DiskSource, DiskPart]{Name: "ClientDisk.Read", Inside: true, Needs: rpc.ServerOnly}
)

// VolumeQuery selects volumes. Empty fields select all.
type VolumeQuery struct {
	QueryOptions
	ID, Name, NodeID, NodePool string
}

// VolumesResponse lists volumes. A volume that was requested by id includes its allocations.
type VolumesResponse struct {
	QueryMeta
	Volumes []*model.HostVolume
}

// VolumeRequest creates, registers or changes a volume in the request's namespace.
type VolumeRequest struct {
	WriteOptions
	Volume model.HostVolume
	// Force makes `volume adopt` accept the new node's copy of the data without verifying it.
	Force bool `json:",omitempty"`
}

// VolumeResponse is a volume as it was written.
type VolumeResponse struct {
	WriteMeta
	Volume   *model.HostVolume
	Warnings string
	// Copy describes the node's data of the volume, if ClientVolumeRequest.Survey asked for that.
	Copy *VolumeCopy `json:",omitempty"`
}

// VolumeCopy describes the data that a node has of a volume.
type VolumeCopy struct {
	// LastNodeID and LastNodeName identify the node that last used this data. They are "" if that is not known.
	LastNodeID, LastNodeName string
	Files, Bytes             int64
	// Changed is the newest modification time of a file, in Unix seconds.
	Changed int64
	// Digest covers the names and sizes of the files.
	Digest string
}

// VolumeDeleteRequest deletes a volume. Force does so even if its node is down, or cannot remove the data.
type VolumeDeleteRequest struct {
	WriteOptions
	ID    string
	Force bool
	// Forever erases the data at once. Trash refuses to erase it, also if the trash cannot keep it.
	Forever, Trash bool
}

// ClientVolumeRequest is about a volume of the receiving node.
type ClientVolumeRequest struct {
	Volume model.HostVolume
	Delete bool
	// Survey asks for a summary of the volume's files. Own records, next to the data, that the receiving node was its last user.
	Survey, Own bool
	// CheckSize only asks whether the volume could grow to its size.
	CheckSize bool
}

// DiskRequest asks for the disk of allocation From on behalf of its replacement.
type DiskRequest struct {
	NodeProof
	AllocID, From string
}

// DiskPart is a piece of a disk's archive.
type DiskPart struct{ Data []byte }

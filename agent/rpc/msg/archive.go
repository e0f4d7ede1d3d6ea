package msg

import (
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/operation"
)

// These methods give as much access as mounting the volume in a job, so the leader also requires the permission to mount it.
// The last response message has the Result.
var (
	VolumeExport = rpc.StreamMethod[ArchivePart, ArchiveAnswer]{Name: "HostVolume.Export", Forward: rpc.Leader, Needs: named(acl.SubmitJob)}
	VolumeImport = rpc.StreamMethod[ArchivePart, ArchiveAnswer]{Name: "HostVolume.Import", Forward: rpc.Leader, Needs: named(acl.SubmitJob)}
)

// ArchivePart is a message to the leader during a volume export or import. The first one names the volume. In an import, the
// following ones carry the archive, and the last has End set.
type ArchivePart struct {
	WriteOptions
	ID    string `json:",omitempty"`
	Strip int    `json:",omitempty"`
	Data  []byte `json:",omitempty"`
	End   bool   `json:",omitempty"`
}

// ArchiveAnswer has a part of an exported archive, or the result.
type ArchiveAnswer struct {
	Data   []byte      `json:",omitempty"`
	Result *CopyResult `json:",omitempty"`
	// Operation comes with the result of an import.
	Operation *operation.Operation `json:",omitempty"`
}

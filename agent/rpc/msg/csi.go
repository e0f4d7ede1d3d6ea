package msg

import (
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
)

// User-facing methods for CSI volumes, snapshots and plugins.
var (
	// CSIVolumeList lists volumes, and CSIVolumeGet returns the one with CSIVolumeQuery.ID, or none.
	CSIVolumeList = rpc.Method[CSIVolumeQuery, CSIVolumesResponse]{Name: "CSIVolume.List", Forward: rpc.LeaderOrStale,
		Needs: list(acl.CSIListVolume, acl.CSIReadVolume, acl.CSIWriteVolume, acl.CSIMountVolume)}
	CSIVolumeGet = rpc.Method[CSIVolumeQuery, CSIVolumesResponse]{Name: "CSIVolume.Get", Forward: rpc.LeaderOrStale,
		Needs: named(acl.CSIReadVolume, acl.CSIWriteVolume, acl.CSIMountVolume)}
	// CSIVolumeCreate has the plugin make a volume, and CSIVolumeRegister records one that exists. Both update a
	// volume that is known already, and expand it if its capacity_min has grown.
	CSIVolumeCreate = rpc.Method[CSIVolumeRequest, CSIVolumeResponse]{Name: "CSIVolume.Create",
		Forward: rpc.Leader, Idempotent: true, Needs: named(acl.CSIWriteVolume)}
	CSIVolumeRegister = rpc.Method[CSIVolumeRequest, CSIVolumeResponse]{Name: "CSIVolume.Register",
		Forward: rpc.Leader, Idempotent: true, Needs: named(acl.CSIWriteVolume)}
	// CSIVolumeDelete has the plugin remove a volume's data, and CSIVolumeDeregister only forgets the volume.
	CSIVolumeDelete = rpc.Method[CSIVolumeIDRequest, WriteMeta]{Name: "CSIVolume.Delete",
		Forward: rpc.Leader, Keyed: true, Needs: named(acl.CSIWriteVolume)}
	CSIVolumeDeregister = rpc.Method[CSIVolumeIDRequest, WriteMeta]{Name: "CSIVolume.Deregister",
		Forward: rpc.Leader, Keyed: true, Needs: named(acl.CSIWriteVolume)}
	// CSIVolumeDetach forcibly detaches a volume from a node that cannot confirm that it has unmounted it.
	CSIVolumeDetach = rpc.Method[CSIVolumeIDRequest, WriteMeta]{Name: "CSIVolume.Detach",
		Forward: rpc.Leader, Idempotent: true, Needs: named(acl.CSIWriteVolume)}

	CSIExternalList = rpc.Method[CSIExternalQuery, CSIExternalResponse]{Name: "CSIVolume.ListExternal", Forward: rpc.Leader,
		Idempotent: true, Needs: named(acl.CSIListVolume, acl.CSIReadVolume, acl.CSIWriteVolume)}
	CSISnapshotList = rpc.Method[CSIExternalQuery, CSIExternalResponse]{Name: "CSIVolume.ListSnapshots", Forward: rpc.Leader,
		Idempotent: true, Needs: named(acl.CSIListVolume, acl.CSIReadVolume, acl.CSIWriteVolume)}
	CSISnapshotCreate = rpc.Method[CSISnapshotRequest, CSISnapshotResponse]{Name: "CSIVolume.CreateSnapshot",
		Forward: rpc.Leader, Idempotent: true, Needs: named(acl.CSIWriteVolume)}
	CSISnapshotDelete = rpc.Method[CSISnapshotRequest, CSISnapshotResponse]{Name: "CSIVolume.DeleteSnapshot",
		Forward: rpc.Leader, Idempotent: true, Needs: named(acl.CSIWriteVolume)}

	// CSIPluginList lists plugins, and CSIPluginGet returns the one with IDQuery.ID, or none.
	CSIPluginList = rpc.Method[IDQuery, CSIPluginsResponse]{Name: "CSIPlugin.List", Forward: rpc.LeaderOrStale, Needs: rpc.Can(acl.Plugin, acl.List)}
	CSIPluginGet  = rpc.Method[IDQuery, CSIPluginsResponse]{Name: "CSIPlugin.Get", Forward: rpc.LeaderOrStale, Needs: rpc.Can(acl.Plugin, acl.Read)}
)

// CSIVolumeQuery selects CSI volumes. Empty fields select all. NodeID selects those that are attached to a node.
type CSIVolumeQuery struct {
	QueryOptions
	ID, PluginID, NodeID string
}

// CSIVolumesResponse lists CSI volumes.
type CSIVolumesResponse struct {
	QueryMeta
	Volumes []*model.CSIVolumeStatus
}

// CSIVolumeRequest creates, registers or updates a volume in the request's namespace.
type CSIVolumeRequest struct {
	WriteOptions
	Volume model.CSIVolume
}

// CSIVolumeResponse is a volume as it was written.
type CSIVolumeResponse struct {
	WriteMeta
	Volume   *model.CSIVolumeStatus
	Warnings string
}

// CSIVolumeIDRequest deletes, deregisters or detaches a volume.
type CSIVolumeIDRequest struct {
	WriteOptions
	ID string
	// NodeID is the node to detach from.
	NodeID string
	// Force deregisters a volume that is still attached, if no allocation runs with it.
	Force bool
	// Secrets are added to the volume's own for a deletion.
	Secrets map[string]string
}

// CSIExternalQuery asks a plugin for a page of its volumes or snapshots.
type CSIExternalQuery struct {
	QueryOptions
	PluginID string
	Secrets  map[string]string
}

// CSIExternalResponse is a page of a plugin's volumes or snapshots. QueryMeta.NextToken is the plugin's.
type CSIExternalResponse struct {
	QueryMeta
	Volumes   []*model.CSIExternalVolume
	Snapshots []*model.CSISnapshot
}

// CSISnapshotRequest creates a snapshot of SourceVolumeID, or deletes the one with ID and PluginID.
type CSISnapshotRequest struct {
	WriteOptions
	Snapshot model.CSISnapshot
}

// CSISnapshotResponse has the snapshot that was created.
type CSISnapshotResponse struct {
	WriteMeta
	Snapshot *model.CSISnapshot
}

// CSIPluginsResponse lists plugins.
type CSIPluginsResponse struct {
	QueryMeta
	Plugins []*model.CSIPlugin
}

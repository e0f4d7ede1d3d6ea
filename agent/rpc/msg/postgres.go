package msg

import (
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/replica/failover"
)

// Methods for the log and the replica of a PostgreSQL database.
var (
	// DatabaseRestoreAt also needs the permissions to restore the database's volume, and to create a database.
	DatabaseRestoreAt = rpc.Method[TimeRestoreRequest, apps.TimeRestorePlan]{
		Name: "Database.RestoreAt", Forward: rpc.Leader, Keyed: true, Needs: named(acl.HostVolumeCreate),
	}
	// DatabaseVerify needs the same.
	DatabaseVerify = rpc.Method[NameRequest, OperationResponse]{Name: "Database.Verify", Forward: rpc.Leader, Keyed: true, Needs: named(acl.HostVolumeCreate)}
	// DatabaseSwitch also needs the permission to delete volumes if it is forced, because that gives up data.
	DatabaseSwitch = rpc.Method[SwitchRequest, OperationResponse]{Name: "Database.Switch", Forward: rpc.Leader, Keyed: true, Needs: named(acl.SubmitJob)}
	// DatabaseUnreplicated lists what a database would lose in a planned switch. It names tables, so it needs the same permission.
	DatabaseUnreplicated = rpc.Method[IDQuery, UnreplicatedResponse]{Name: "Database.Unreplicated", Forward: rpc.Leader, Needs: named(acl.SubmitJob)}

	// ClientDatabaseWatch gets a node's reports on the server of an allocation, at least twice a second, until the server's task ends.
	ClientDatabaseWatch = rpc.StreamMethod[ServerRequest, failover.Report]{Name: "ClientDatabase.Watch", Inside: true, Needs: rpc.ServerOnly}
	// ClientDatabaseOrder has the node carry an order out.
	ClientDatabaseOrder = rpc.Method[ServerRequest, failover.Answer]{Name: "ClientDatabase.Order", Inside: true, Needs: rpc.ServerOnly}
)

// ServerRequest is about the PostgreSQL server of an allocation.
type ServerRequest struct {
	NodeID, AllocID string
	Request         failover.Request
}

// UnreplicatedResponse answers DatabaseUnreplicated.
type UnreplicatedResponse struct {
	QueryMeta
	Unreplicated []string
}

// TimeRestoreRequest asks for the database Name as it was at an instant.
type TimeRestoreRequest struct {
	WriteOptions
	Name    string
	Restore apps.TimeRestore
}

// SwitchRequest asks that the replica of the database Name takes over.
type SwitchRequest struct {
	WriteOptions
	Name   string
	Switch apps.Switch
}

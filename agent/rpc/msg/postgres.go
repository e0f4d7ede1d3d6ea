package msg

import (
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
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
)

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

package msg

import (
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model/acl"
)

// Restoring a dump gives as much access as a command in the database's container.
var (
	DatabaseRestore = rpc.Method[DatabaseRestoreRequest, OperationResponse]{
		Name: "Database.Restore", Forward: rpc.Leader, Keyed: true, Needs: named(acl.AllocExec),
	}
	// DatabaseUpload sends the dump to the operation that its first message names. Its only answer says that the dump is stored.
	DatabaseUpload = rpc.StreamMethod[ArchivePart, ArchiveAnswer]{Name: "Database.Upload", Forward: rpc.Leader, Needs: named(acl.AllocExec)}
)

// What a DatabaseRestoreRequest can ask for instead of a restore: to bring back the data from before the last one, or to remove such data.
const (
	RestoreUndo    = "undo"
	RestoreDiscard = "discard"
)

// DatabaseRestoreRequest starts an operation that waits for a dump. Size is that of the file, or 0 if it is not known.
type DatabaseRestoreRequest struct {
	WriteOptions
	Name, Op string
	Size     int64
	// AsOwner lets the apps own tables with row-level security. All lets RestoreUndo take MariaDB's accounts and other databases back too.
	AsOwner, All bool
}

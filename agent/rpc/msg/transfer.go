package msg

import (
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/transfer"
)

// Methods that copy a PostgreSQL database. They run its client as its superuser.
var (
	// DatabaseUpgrade also needs the permissions to create a database, to read the present one's variable, and to change its apps.
	DatabaseUpgrade = rpc.Method[UpgradeDatabaseRequest, transfer.Plan]{Name: "Database.Upgrade", Forward: rpc.Leader, Keyed: true, Needs: named(acl.AllocExec)}
	// DatabaseImport also needs the permission to write the variable that holds the URL meanwhile.
	DatabaseImport = rpc.Method[ImportDatabaseRequest, transfer.Plan]{Name: "Database.Import", Forward: rpc.Leader, Keyed: true, Needs: named(acl.AllocExec)}
	// DatabaseReopen also needs the permission to submit the database's job.
	DatabaseReopen = rpc.Method[NameRequest, OperationResponse]{Name: "Database.Reopen", Forward: rpc.Leader, Keyed: true, Needs: named(acl.AllocExec)}
)

// UpgradeDatabaseRequest asks that a new database takes the place of the database Name.
type UpgradeDatabaseRequest struct {
	WriteOptions
	Name    string
	Upgrade transfer.Upgrade
}

// ImportDatabaseRequest asks that the database Name gets the data of another server.
type ImportDatabaseRequest struct {
	WriteOptions
	Name   string
	Import transfer.Import
}

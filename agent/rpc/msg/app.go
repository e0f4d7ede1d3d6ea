package msg

import (
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
)

// Apps and their databases. The jobs, variables and volumes of a change need the permissions that they would by themselves.
var (
	AppGet    = rpc.Method[IDQuery, AppResponse]{Name: "App.Get", Forward: rpc.LeaderOrStale, Needs: named(acl.ReadJob)}
	AppChange = rpc.Method[AppChangeRequest, AppChangeResponse]{Name: "App.Change", Forward: rpc.Leader, Keyed: true, Needs: named(acl.SubmitJob)}

	DatabaseList   = rpc.Method[StatusRequest, DatabasesResponse]{Name: "Database.List", Forward: rpc.LeaderOrStale, Needs: list(acl.ReadJob)}
	DatabaseCreate = rpc.Method[DatabaseRequest, DatabaseResponse]{Name: "Database.Create", Forward: rpc.Leader, Keyed: true, Needs: named(acl.SubmitJob)}
	DatabaseAttach = rpc.Method[DatabaseRequest, DatabaseResponse]{Name: "Database.Attach", Forward: rpc.Leader, Keyed: true, Needs: named(acl.SubmitJob)}
	// DatabaseDelete also needs the permissions to delete the volume and the variable.
	DatabaseDelete = rpc.Method[DatabaseDeleteRequest, OperationResponse]{
		Name: "Database.Delete", Forward: rpc.Leader, Keyed: true, Needs: named(acl.SubmitJob),
	}

	// These run the database's client as its superuser.
	DatabaseExtensions = rpc.Method[IDQuery, ExtensionsResponse]{Name: "Database.Extensions", Forward: rpc.Leader, Needs: named(acl.AllocExec)}
	DatabaseExtend     = rpc.Method[ExtensionRequest, ExtensionsResponse]{Name: "Database.Extend", Forward: rpc.Leader, Needs: named(acl.AllocExec)}
)

// AppResponse has an app.
type AppResponse struct {
	QueryMeta
	App *apps.App
}

// AppChangeRequest edits the settings of an app.
type AppChangeRequest struct {
	WriteOptions
	Name   string
	Change apps.Change
}

// AppChangeResponse has the release that has begun.
type AppChangeResponse struct {
	WriteMeta
	Result apps.Result
}

// DatabasesResponse has databases by namespace and name.
type DatabasesResponse struct {
	QueryMeta
	Databases []apps.Database
}

// DatabaseRequest creates a database, or attaches one. The latter uses only the name and the attachment.
type DatabaseRequest struct {
	WriteOptions
	// Op and Names describe the change for the audit log.
	Op       string
	Names    []string
	Database apps.NewDatabase
}

// DatabaseDeleteRequest moves a database to the trash.
type DatabaseDeleteRequest struct {
	WriteOptions
	Name              string
	DetachApps, Force bool
}

// ExtensionRequest adds an extension to the database Name.
type ExtensionRequest struct {
	WriteOptions
	Name, Extension string
}

// ExtensionsResponse has the extensions of a database's image, by name.
type ExtensionsResponse struct{ Extensions []apps.Extension }

// DatabaseResponse has the database, and the release of its app.
type DatabaseResponse struct {
	WriteMeta
	Result apps.DatabaseResult
}

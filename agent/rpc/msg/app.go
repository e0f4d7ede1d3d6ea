package msg

import (
	"cmp"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
)

// Apps and their databases. The jobs, variables and volumes of a change need the permissions that they would by themselves.
var (
	AppGet    = rpc.Method[IDQuery, AppResponse]{Name: "App.Get", Forward: rpc.LeaderOrStale, Needs: named(acl.ReadJob)}
	AppChange = rpc.Method[AppChangeRequest, AppChangeResponse]{Name: "App.Change", Forward: rpc.Leader, Keyed: true, Needs: named(acl.SubmitJob).Undoable()}
	AppCreate = rpc.Method[NameRequest, AppChangeResponse]{Name: "App.Create", Forward: rpc.Leader, Keyed: true, Needs: named(acl.SubmitJob).Undoable()}
	// AppSourced answers only a run of an app's env source.
	AppSourced = rpc.Method[AppSourcedRequest, AppChangeResponse]{
		Name: "App.Sourced", Forward: rpc.Leader, Idempotent: true, Needs: rpc.HandlerDecides.Audited(),
	}
	// AppPromote also needs submit-job and read-job in the namespace of the other app, whose images and jobs it reads.
	AppPromote = rpc.Method[AppPromoteRequest, AppChangeResponse]{Name: "App.Promote", Forward: rpc.Leader, Keyed: true, Needs: named(acl.SubmitJob)}
	// AppValues also needs the permission to read the variables that hold the secrets.
	AppValues = rpc.Method[AppValuesRequest, AppValuesResponse]{
		Name: "App.Values", Forward: rpc.Leader, Idempotent: true, Needs: named(acl.SubmitJob).Audited().Undoable(),
	}

	DatabaseList   = rpc.Method[StatusRequest, DatabasesResponse]{Name: "Database.List", Forward: rpc.LeaderOrStale, Needs: list(acl.ReadJob)}
	DatabaseCreate = rpc.Method[DatabaseRequest, DatabaseResponse]{Name: "Database.Create",
		Forward: rpc.Leader, Keyed: true, Needs: named(acl.SubmitJob).Undoable()}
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

// AppSourcedRequest has all variables that an env source has printed.
type AppSourcedRequest struct {
	WriteOptions
	Values map[string]string
}

// AppChangeRequest edits the settings of an app.
type AppChangeRequest struct {
	WriteOptions
	Name   string
	Change apps.Change
}

// AppPromoteRequest releases the code of another app in the app Name.
type AppPromoteRequest struct {
	WriteOptions
	Name string
	From apps.Promotion
}

// AppValuesRequest asks for the variables in Names, or for all. With Build, it asks for those in Names and those that every build gets.
type AppValuesRequest struct {
	QueryOptions
	Name  string
	Names []string
	Build bool
}

// AppValuesResponse has variables by name, with the values of secrets.
type AppValuesResponse struct{ Variables []apps.Variable }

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

// Keep returns what the registration keeps of the settings of a job's present version, or nil if it takes the job as it was sent.
func (r *JobRegisterRequest) Keep(now *model.Job) *apps.Keep {
	if !r.KeepScaled && r.KeepSettings == nil || now == nil || r.Job.JobModifyIndex == now.JobModifyIndex {
		return nil
	}
	return &apps.Keep{ResetCounts: !r.KeepScaled, KeepSettings: *cmp.Or(r.KeepSettings, &model.KeepSettings{})}
}

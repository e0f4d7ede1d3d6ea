package msg

import (
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/backup"
)

// Calls on a whole app. Its volumes, variables and repository need the permissions that they would by themselves.
var (
	AppDelete  = rpc.Method[AppDeleteRequest, apps.RemovalPlan]{Name: "App.Delete", Forward: rpc.Leader, Keyed: true, Needs: named(acl.SubmitJob)}
	AppRestore = rpc.Method[AppRestoreRequest, backup.AppRestorePlan]{Name: "App.Restore", Forward: rpc.Leader, Needs: named(acl.SubmitJob)}
	AppCrons   = rpc.Method[IDQuery, CronsResponse]{Name: "App.Crons", Forward: rpc.LeaderOrStale, Needs: named(acl.ReadJob)}
)

// AppDeleteRequest moves an app to the trash.
type AppDeleteRequest struct {
	WriteOptions
	Name    string
	Removal apps.Removal
}

// AppRestoreRequest begins the restore of an app's data.
type AppRestoreRequest struct {
	WriteOptions
	Name    string
	Restore backup.AppRestoreRequest
}

// CronsResponse has an app's cron jobs.
type CronsResponse struct {
	QueryMeta
	Crons []apps.CronStatus
}

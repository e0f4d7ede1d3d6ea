package msg

import (
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps/overview"
)

// Methods that tell how apps are doing.
var (
	AppList   = rpc.Method[StatusRequest, AppListResponse]{Name: "App.List", Forward: rpc.LeaderOrStale, Needs: list(acl.ReadJob)}
	AppStatus = rpc.Method[IDQuery, AppStatusResponse]{Name: "App.Status", Forward: rpc.LeaderOrStale, Needs: named(acl.ReadJob)}
)

// AppListResponse has apps by namespace and name.
type AppListResponse struct {
	QueryMeta
	Apps []*overview.Summary
}

// AppStatusResponse has the whole of an app.
type AppStatusResponse struct {
	QueryMeta
	Status *overview.Status
}

package msg

import (
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
)

// The methods for releases. ObjectsWrite begins one.
var (
	ReleaseList = rpc.Method[IDQuery, ReleasesResponse]{Name: "App.Releases", Forward: rpc.LeaderOrStale, Needs: named(acl.ReadJob)}
	// Rollback also needs the permissions for writing each job and variable that it changes.
	Rollback = rpc.Method[RollbackRequest, RollbackResponse]{Name: "App.Rollback", Forward: rpc.Leader, Keyed: true,
		Needs: named(acl.SubmitJob, acl.RegisterJob).Undoable()}
)

// ReleasesResponse lists an app's releases, newest first.
type ReleasesResponse struct {
	QueryMeta
	Releases []*apps.Release
}

// RollbackRequest asks for an earlier release of the named app.
type RollbackRequest struct {
	WriteOptions
	Name     string
	Rollback apps.Rollback
}

// RollbackResponse has the release that a rollback has begun or cancelled.
type RollbackResponse struct {
	WriteMeta
	Result apps.Result
}

package msg

import (
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/operation"
	"github.com/steppe-project/steppe/model/restart"
)

// Methods for the operations that the leader drives. Each kind has its own method that starts one.
var (
	OperationList = rpc.Method[StatusRequest, OperationListResponse]{
		Name: "Operation.List", Forward: rpc.LeaderOrStale, Needs: list(acl.ReadJob, acl.SubmitJob, acl.AllocExec, acl.HostVolumeRead),
	}
	// OperationCancel needs what starting the operation needs.
	OperationCancel = rpc.Method[OperationCancelRequest, OperationResponse]{Name: "Operation.Cancel", Forward: rpc.Leader, Needs: rpc.HandlerDecides}

	// DatabasePassword also needs the permission to write the variables of the database and its apps.
	DatabasePassword = rpc.Method[NameRequest, OperationResponse]{Name: "Database.Password", Forward: rpc.Leader, Keyed: true, Needs: named(acl.SubmitJob)}
	JobRestart       = rpc.Method[RestartRequest, RestartResponse]{Name: "Job.Restart", Forward: rpc.Leader, Keyed: true, Needs: named(acl.AllocLifecycle)}
)

// RestartRequest restarts the instances of a job or, with App, of all of an app's processes.
type RestartRequest struct {
	WriteOptions
	Name    string
	App     bool
	Restart restart.Request
}

// RestartResponse answers JobRestart.
type RestartResponse struct{ Plan restart.Plan }

// OperationListResponse lists operations, newest first.
type OperationListResponse struct {
	QueryMeta
	Operations []*operation.Operation
}

// OperationCancelRequest ends an operation. With Force it is abandoned at once, at whatever step, and does not clean up.
type OperationCancelRequest struct {
	WriteOptions
	ID    string
	Force bool
}

// OperationResponse has an operation as a write has left it.
type OperationResponse struct{ Operation *operation.Operation }

package msg

import (
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/operation"
	"github.com/steppe-project/steppe/model/repos"
)

// Forks of apps. Making one also needs the permissions to restore the app's volumes under another name.
var (
	ForkCreate = rpc.Method[ForkRequest, ForkResponse]{Name: "Fork.Create", Forward: rpc.Leader, Keyed: true, Needs: named(acl.SubmitJob).Undoable()}
	// ForkRehearse tries a release on a fork, and does not make it.
	ForkRehearse = rpc.Method[RehearseRequest, ForkResponse]{Name: "Fork.Rehearse", Forward: rpc.Leader, Keyed: true, Needs: named(acl.SubmitJob).Undoable()}
	ForkDelete   = rpc.Method[ForkRequest, ForkResponse]{Name: "Fork.Delete", Forward: rpc.Leader, Idempotent: true, Needs: named(acl.SubmitJob).Undoable()}
	ForkList     = rpc.Method[IDQuery, ForksResponse]{Name: "Fork.List", Forward: rpc.LeaderOrStale, Needs: list(acl.ReadJob)}
)

// ForkRequest names an app, and describes a fork of it.
type ForkRequest struct {
	WriteOptions
	Name string
	Fork repos.ForkRequest
}

// RehearseRequest has the write that a deploy would make.
type RehearseRequest struct {
	WriteOptions
	Write  ObjectsWriteRequest
	Access repos.ForkAccess
	// AcceptLoss lets the rehearsal pass although it drops data.
	AcceptLoss bool
}

// ForkResponse has a fork, and the operation that fills it. Both are nil if there is no app to rehearse on yet.
type ForkResponse struct {
	Fork      *repos.Fork
	Operation *operation.Operation
}

// ForksResponse lists forks.
type ForksResponse struct {
	QueryMeta
	Forks []*repos.Fork
}

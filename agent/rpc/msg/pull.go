package msg

import (
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model"
)

// ClientPullAhead asks a node to pull the image that an upcoming update will need.
var ClientPullAhead = rpc.Method[PullAheadRequest, PullAheadResponse]{Name: "Client.PullAhead", Idempotent: true, Inside: true, Needs: rpc.ServerOnly}

// PullAheadRequest names a task of the job's new version. Alloc is an instance that it will replace.
type PullAheadRequest struct {
	NodeID string
	Alloc  *model.Allocation
	Job    *model.Job
	Task   string
	// Digest, if set, is the image that the task must run.
	Digest string
	// Login answers an earlier NeedsLogin. It is empty if the cluster has none.
	Login *RegistryLogin
}

// PullAheadResponse is empty if the task has no image to pull ahead.
type PullAheadResponse struct {
	// Digest is the image that the node has now. Older nodes leave it out.
	Digest string
	// NeedsLogin is the image's name, when its registry has to be asked and the request had no Login.
	NeedsLogin string
	// Error is why the pull failed. Temporary tells that another attempt may succeed.
	Error     string
	Temporary bool
}

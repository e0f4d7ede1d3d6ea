package msg

import (
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/images"
)

// ClientPullAhead asks a node to pull the image that an upcoming update will need.
var ClientPullAhead = rpc.Method[PullAheadRequest, PullAheadResponse]{Name: "Client.PullAhead", Idempotent: true, Inside: true, Needs: rpc.ServerOnly}

// PullAheadRequest names the task, in a job's new version, whose image is to be pulled in advance. Alloc is an allocation that
// the new version will replace.
type PullAheadRequest struct {
	NodeID string
	Alloc  *model.Allocation
	Job    *model.Job
	Task   string
	// Digest, if set, is the image that the task must run.
	Digest string
	// Login holds the registry credentials, after an earlier response has asked for them with NeedsLogin. It is empty if the cluster has none.
	Login *RegistryLogin
	// Trust is set if the namespace demands signed images.
	Trust *images.Trust `msg:",omitempty"`
	// MapsUsers is set if the namespace puts the task into a user namespace.
	MapsUsers bool `msg:",omitempty"`
	// NamespaceIndex is the CreateIndex of the namespace, which tells it from others that had its name.
	NamespaceIndex uint64 `msg:",omitempty"`
}

// PullAheadResponse is empty if the task has no image to pull ahead.
type PullAheadResponse struct {
	// Digest is the image that the node has now.
	Digest string
	// NeedsLogin asks the server to repeat the request with Login, because the node must contact the registry. Its value is the image's name.
	NeedsLogin string
	// Error is why the pull failed. Temporary tells that another attempt may succeed.
	Error     string
	Temporary bool
}

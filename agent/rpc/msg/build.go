package msg

import (
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/builds"
)

// Methods with which users build images.
var (
	BuildStart = rpc.Method[BuildStartRequest, BuildResponse]{Name: "Build.Start", Forward: rpc.Leader, Needs: named(acl.SubmitJob).Undoable()}
	// BuildCancel takes the build's ID as the name.
	BuildCancel = rpc.Method[NameRequest, BuildResponse]{Name: "Build.Cancel", Forward: rpc.Leader, Needs: named(acl.SubmitJob)}
	BuildList   = rpc.Method[StatusRequest, BuildListResponse]{Name: "Build.List", Forward: rpc.LeaderOrStale, Needs: list(acl.ReadJob, acl.SubmitJob)}
	// ClientBuildUpload passes the input or the files to a build's process.
	ClientBuildUpload = rpc.StreamMethod[BuildPart, builds.Receipt]{Name: "Client.BuildUpload", Needs: object(acl.SubmitJob).Audited().Undoable()}
)

// Calls of the node that runs a build.
var (
	BuildBegin = rpc.Method[BuildCall, BuildSetup]{Name: "Build.Begin", Forward: rpc.Leader, Idempotent: true, Inside: true, Needs: rpc.NodeOnly.Unaudited()}
	// BuildBase checks an image against the namespace's rules, and says how to get it.
	BuildBase = rpc.Method[BuildBaseRequest, BuildBaseResponse]{
		Name: "Build.Base", Forward: rpc.Leader, Idempotent: true, Inside: true, Needs: rpc.NodeOnly.Unaudited(),
	}
	BuildFinish = rpc.Method[BuildFinishRequest, BuildResponse]{
		Name: "Build.Finish", Forward: rpc.Leader, Idempotent: true, Inside: true, Needs: rpc.NodeOnly.Unaudited(),
	}
)

// BuildStartRequest starts a build.
type BuildStartRequest struct {
	WriteOptions
	Build builds.Request
}

// BuildResponse has a build as a write has left it.
type BuildResponse struct{ Build *builds.Build }

// BuildListResponse lists builds, newest first.
type BuildListResponse struct {
	QueryMeta
	Builds []*builds.Build
}

// BuildPart is a piece of an upload. Only the first has the options and the allocation.
type BuildPart struct {
	WriteOptions
	AllocID string
	Data    []byte
}

// Object implements rpc.ObjectRequest.
func (r *BuildPart) Object() rpc.Object { return byAlloc(r.AllocID) }

// BuildCall names the allocation of a build.
type BuildCall struct {
	NodeProof
	AllocID string
}

// BuildSetup is what the servers tell a node of its build.
type BuildSetup struct {
	Build *builds.Build
	// Tenant separates the caches of namespaces, also of two that had the same name.
	Tenant string
	// NamespaceIndex is the CreateIndex of the build's namespace.
	NamespaceIndex uint64
	// Ranges are the addresses of the cluster's instances and services, and Machines those of its nodes.
	Ranges, Machines []string
}

// BuildBaseRequest names an image that a Dockerfile uses. With Deliver, the node gets its blobs if the cluster holds them.
type BuildBaseRequest struct {
	BuildCall
	Name    string
	Deliver bool
}

// BuildBaseResponse has the digest of an image that the cluster holds, or else the login for its registry.
type BuildBaseResponse struct {
	Digest string
	Login  RegistryLogin
}

// BuildFinishRequest has either the image, which the node now holds, or the reason why there is none.
type BuildFinishRequest struct {
	BuildCall
	Image   *ImportedImage
	Failure string
	Bases   []builds.Base
	// Downloaded is set if the image has files from a URL, which may change at any time.
	Downloaded bool
}

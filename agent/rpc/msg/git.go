package msg

import (
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/repos"
)

// Methods for the git repositories of apps.
var (
	GitList = rpc.Method[StatusRequest, GitListResponse]{Name: "Git.List", Forward: rpc.LeaderOrStale, Needs: list(acl.ReadJob)}
	// GitConnect needs a management token for an app with previews.
	GitConnect = rpc.Method[GitRequest, repos.Connected]{Name: "Git.Connect", Forward: rpc.Leader, Needs: named(acl.SubmitJob)}
	GitSync    = rpc.Method[GitRequest, repos.Connected]{Name: "Git.Sync", Forward: rpc.Leader, Needs: named(acl.SubmitJob)}
	GitDelete  = rpc.Method[GitRequest, Empty]{Name: "Git.Delete", Forward: rpc.Leader, Needs: named(acl.SubmitJob)}
	// GitPlan needs more for a watch of the whole cluster.
	GitPlan = rpc.Method[GitPlanRequest, GitPlanResponse]{Name: "Git.Plan", Forward: rpc.Leader, Idempotent: true, Needs: named(acl.SubmitJob, acl.PlanJob)}
	// GitHook is authorized by its signature.
	GitHook = rpc.Method[GitHookRequest, Empty]{Name: "Git.Hook", Forward: rpc.Leader, Idempotent: true, Needs: rpc.Public.Unaudited()}

	// GitOrder and GitReport answer only the task that deploys a commit.
	GitOrder  = rpc.Method[GitRequest, repos.Order]{Name: "Git.Order", Forward: rpc.Leader, Idempotent: true, Needs: rpc.HandlerDecides}
	GitReport = rpc.Method[GitRequest, Empty]{Name: "Git.Report", Forward: rpc.Leader, Idempotent: true, Needs: rpc.HandlerDecides}
)

// GitRequest is about the repository of the named app.
type GitRequest struct {
	WriteOptions
	Name, Branch string
	Connect      repos.Request
	Outcome      repos.Outcome
	// Approve, in a sync, begins the ID of the commit that waits for a person.
	Approve string
}

// GitPlanRequest has the files that are to take the place of a watch's directory.
type GitPlanRequest struct {
	WriteOptions
	Name  string
	Files []File
}

// File is a file with its path.
type File struct {
	Name       string
	Data       []byte
	Executable bool
}

// GitPlanResponse has the JSON of an api.ApplyResult.
type GitPlanResponse struct{ Result []byte }

// GitListResponse lists repositories.
type GitListResponse struct {
	QueryMeta
	Sources []*repos.Source
}

// GitHookRequest is a call of a webhook. It has either the HMAC of its body in hex, or the secret itself.
type GitHookRequest struct {
	WriteOptions
	Name, Signature, Secret string
	Body                    []byte
}

package msg

import (
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/insight"
	"github.com/steppe-project/steppe/model/standing"
)

//go:generate go tool msgp -file standing.go -tests=false -io=false

// Only the long lists need a generated codec, which also provides their size for allocating the buffer.
//msgp:ignore JobStandingResponse StandingQuery PermissionsQuery PermissionsResponse RemedyRequest RemedyResponse

// JobStanding returns a job's status as the command line displays it.
var JobStanding = rpc.Method[JobQuery, JobStandingResponse]{Name: "Job.Standing", Forward: rpc.LeaderOrStale, Needs: named(acl.ReadJob)}

// Methods that the web console and steppe top use.
var (
	JobRows   = rpc.Method[StandingQuery, JobRowsResponse]{Name: "Standing.Jobs", Forward: rpc.LeaderOrStale, Needs: list(acl.ReadJob)}
	AllocRows = rpc.Method[StandingQuery, AllocRowsResponse]{Name: "Standing.Allocs", Forward: rpc.LeaderOrStale, Needs: list(acl.ReadJob)}
	NodeRows  = rpc.Method[StandingQuery, NodeRowsResponse]{Name: "Standing.Nodes", Forward: rpc.LeaderOrStale, Needs: nodeRead}
	Remedy    = rpc.Method[RemedyRequest, RemedyResponse]{Name: "Forecast.Remedy", Forward: rpc.LeaderOrStale, Needs: named(acl.ReadJob)}
	// ACLPermissions needs no leader, because every server judges tokens by its own state.
	ACLPermissions = rpc.Method[PermissionsQuery, PermissionsResponse]{Name: "ACL.Permissions", Idempotent: true, Needs: rpc.HandlerDecides}
)

// JobStandingResponse has no Standing if the job does not exist.
type JobStandingResponse struct {
	QueryMeta
	Standing *standing.Standing
}

// StandingQuery selects rows. Each list uses the fields that apply to it, and a row must match all that are set.
type StandingQuery struct {
	QueryOptions
	JobID, ParentID, NodeID, AllocID string
	// All includes the allocations that have ended and need no attention.
	All bool
}

// JobRowsResponse has jobs by namespace and id.
type JobRowsResponse struct {
	QueryMeta
	Rows []standing.JobRow
}

// AllocRowsResponse has allocations.
type AllocRowsResponse struct {
	QueryMeta
	Rows []standing.AllocRow
}

// NodeRowsResponse has nodes by id.
type NodeRowsResponse struct {
	QueryMeta
	Rows []standing.NodeRow
}

// PermissionsQuery asks for the caller's permissions, including those on the variable at Path and on the host volume called Volume.
type PermissionsQuery struct {
	QueryOptions
	Path, Volume string
}

// PermissionsResponse says what the caller may do.
type PermissionsResponse struct {
	QueryMeta
	Permissions *acl.Permissions
}

// RemedyRequest asks for a job with the steps of a remedy applied.
type RemedyRequest struct {
	QueryOptions
	JobID string
	Steps []*insight.Step
}

// RemedyResponse has the job with the remedy applied, or no Job if no step changes it. Rest lists the steps that change
// something other than the job.
type RemedyResponse struct {
	QueryMeta
	Job  *model.Job
	Rest []*insight.Step
}

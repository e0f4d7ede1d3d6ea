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

// JobStandingResponse carries a job's status with its cause. Standing is nil if the job does not exist.
type JobStandingResponse struct {
	QueryMeta
	Standing *standing.Standing
}

// StandingQuery filters the status lists of jobs, allocations and nodes. Each list ignores the fields that do not apply to it.
// An entry must match all the others that are set.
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
	// Task, if set, asks only what that task may do with the variable. The caller must be allowed to read its job.
	Task *acl.Workload
}

// PermissionsResponse says what the caller may do.
type PermissionsResponse struct {
	QueryMeta
	Permissions *acl.Permissions
}

// RemedyRequest asks what a job would look like after a remedy: suggested changes (Steps) that would let its pending allocations be placed.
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

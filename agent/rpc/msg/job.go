package msg

import (
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/jobdiff"
)

// JobRegisterRequest creates or updates a job.
type JobRegisterRequest struct {
	WriteOptions
	Job               *model.Job
	Submission        *model.JobSubmission
	EnforceIndex      bool
	JobModifyIndex    uint64
	PreserveCounts    bool
	EvalPriority      int
	PreserveResources bool
	KeepScaled        bool                // keep a count set by scaling, unless the job file's count has changed
	KeepSettings      *model.KeepSettings `msg:",omitempty"`
	// Settled takes the job's Settings and ActsFor as they are. The leader sets it for the jobs that it has made itself.
	Settled bool `msg:",omitempty"`
	// Force lets the job go on without the data of a volume.
	Force bool `msg:",omitempty"`
}

// JobRegisterResponse has the ID of the evaluation that was created for the job, or "" if it needs none. Warnings holds all
// warnings as one multi-line string.
type JobRegisterResponse struct {
	WriteMeta
	EvalID          string
	EvalCreateIndex uint64
	JobModifyIndex  uint64
	Warnings        string
	Notes           []string // messages on whether scaled counts were kept
}

// JobDeregisterRequest stops a job. With Purge, it also deletes the job.
type JobDeregisterRequest struct {
	WriteOptions
	JobID           string
	Purge           bool
	EvalPriority    int
	NoShutdownDelay bool
	// Forever erases a purged job instead of moving it to the trash.
	Forever bool `msg:",omitempty"`
}

// JobEvaluateRequest makes the scheduler look at a job again.
type JobEvaluateRequest struct {
	WriteOptions
	JobID           string
	ForceReschedule bool
}

// JobScaleRequest sets one group's count and records a scaling event. If Count is nil, it only records the event.
type JobScaleRequest struct {
	WriteOptions
	JobID          string
	Group          string
	Count          *int64
	Message        string
	Error          bool
	Meta           model.RawJSON // a JSON object
	PolicyOverride bool
	EnforceIndex   bool
	JobModifyIndex uint64
}

// JobPlanRequest asks what registering a job would do.
type JobPlanRequest struct {
	WriteOptions
	Job  *model.Job
	Diff bool
	// Revert, if set, is planned in place of a registration. Job then only names the job.
	Revert *JobRevertRequest `msg:",omitempty"`
	// These are as in JobRegisterRequest.
	PreserveCounts    bool
	PreserveResources bool
	KeepScaled        bool
	KeepSettings      *model.KeepSettings `msg:",omitempty"`
}

// JobPlanResponse is the result of a dry run. Index identifies the state that was planned against. JobModifyIndex
// is the index to register the job with, or 0 for a new job.
type JobPlanResponse struct {
	WriteMeta
	JobModifyIndex uint64
	Diff           *jobdiff.Job
	Annotations    *model.PlanAnnotations
	FailedTGAllocs map[string]*model.AllocationMetric
	CreatedEvals   []*model.Evaluation
	Placements     []*PlannedPlacement
	Stops          []*PlannedStop
	// NextPeriodicLaunch is when a periodic job is launched next; zero for others.
	NextPeriodicLaunch time.Time
	Warnings           string
	Notes              []string
	// Replaced lists all instances that the rolling update would replace. Stops lists only those that its first batch would stop.
	Replaced []*PlannedStop
	// DataLoss repeats the warnings about data that is lost when the instances are stopped or replaced.
	DataLoss []string `msg:",omitempty"`
}

// JobCheckRequest asks whether jobs would be admitted in this order, after the Namespaces
// were created and the jobs in Purge removed. Nothing is changed.
type JobCheckRequest struct {
	WriteOptions
	Namespaces []string
	Purge      []model.NamespacedID
	Jobs       []*JobRegisterRequest
	// DryRun makes the check require only the permission to plan each job, not the permission to register it.
	DryRun bool
}

// JobCheckResponse lists the jobs that would be refused.
type JobCheckResponse struct {
	WriteMeta
	Refused []*RefusedJob
}

// RefusedJob gives the reason why one job of a JobCheckRequest would be rejected. The job is identified by its index in the request.
type RefusedJob struct {
	Position int
	Reason   string
}

// PlannedPlacement is an instance that would be placed.
type PlannedPlacement struct {
	TaskGroup          string
	Name               string
	NodeID             string
	NodeName           string
	PreviousAllocation string
}

// PlannedStop is an instance that would be stopped.
type PlannedStop struct {
	ID          string
	TaskGroup   string
	Name        string
	NodeID      string
	NodeName    string
	Description string
}

// JobQuery is the request for reads about one job, such as its versions or allocations.
type JobQuery struct {
	QueryOptions
	JobID   string
	All     bool   // also include allocations of earlier jobs with the same id
	Version uint64 // the job version whose source text to read
	Diffs   bool
}

// JobResponse carries a job, or nil when there is none.
type JobResponse struct {
	QueryMeta
	Job *model.Job
}

// JobListRequest lists jobs.
type JobListRequest struct {
	QueryOptions
	WithMeta bool
	// WithSpec adds the whole job to each stub, other than those of launches, and WithOutline its outline.
	WithSpec, WithOutline bool
}

// JobListResponse is one page of jobs.
type JobListResponse struct {
	QueryMeta
	Jobs []*model.JobListStub
}

// JobVersionsResponse lists versions, newest first.
type JobVersionsResponse struct {
	QueryMeta
	Versions []*model.Job
}

// JobSummaryResponse carries a summary or nil.
type JobSummaryResponse struct {
	QueryMeta
	Summary *model.JobSummary
}

// JobSubmissionResponse carries the job file that a job version was submitted as, or nil.
type JobSubmissionResponse struct {
	QueryMeta
	Submission *model.JobSubmission
}

// JobScaleStatusResponse carries counts by group; nil without such a job.
type JobScaleStatusResponse struct {
	QueryMeta
	Status *JobScaleStatus
}

// JobScaleStatus is the scale of a job's groups.
type JobScaleStatus struct {
	JobID          string
	Namespace      string
	JobCreateIndex uint64
	JobModifyIndex uint64
	JobStopped     bool
	TaskGroups     map[string]TaskGroupScaleStatus
}

// TaskGroupScaleStatus is the scale of one group.
type TaskGroupScaleStatus struct {
	Desired   int
	Placed    int
	Running   int
	Healthy   int
	Unhealthy int
	Events    []*model.ScalingEvent // newest first
}

// EvalDeleteRequest removes evaluations while the broker is paused.
type EvalDeleteRequest struct {
	WriteOptions
	IDs []string
}

// JobStatusesRequest lists jobs with their instances, the last changed first.
type JobStatusesRequest struct {
	QueryOptions
	Jobs            []model.NamespacedID // the jobs to list; empty means all jobs of the namespace
	IncludeChildren bool
}

// JobStatusesResponse is one page of job statuses.
type JobStatusesResponse struct {
	QueryMeta
	Jobs []*JobStatus
}

// JobStatus is a job with its instances. Its JSON encoding is part of the public HTTP API.
type JobStatus struct {
	ID               string
	Namespace        string
	Name             string
	Type             string
	NodePool         string
	Datacenters      []string
	Priority         int
	Version          uint64
	SubmitTime       int64
	ModifyIndex      uint64
	ParentID         string
	Stop             bool
	Status           string
	IsPack           bool
	GroupCountSum    int
	Allocs           []JobStatusAlloc
	ChildStatuses    []string `msg:",allownil"` // nil unless the job is periodic or parameterized
	LatestDeployment *JobStatusDeployment
}

// JobStatusAlloc is an instance in a JobStatus.
type JobStatusAlloc struct {
	ID               string
	Group            string
	ClientStatus     string
	NodeID           string
	JobVersion       uint64
	FollowupEvalID   string
	DeploymentStatus struct {
		Canary  bool
		Healthy *bool
	}
}

// JobStatusDeployment is the newest deployment in a JobStatus.
type JobStatusDeployment struct {
	ID                string
	IsActive          bool
	JobVersion        uint64
	Status            string
	StatusDescription string
	AllAutoPromote    bool
	RequiresPromotion bool
}

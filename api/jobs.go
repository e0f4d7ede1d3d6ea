package api

import (
	"cmp"
	"context"
	"strconv"
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/jobdiff"
	"github.com/steppe-project/steppe/model/standing"
)

// Jobs is the API for jobs.
type Jobs struct{ c *Client }

// Jobs returns the API for jobs.
func (c *Client) Jobs() Jobs { return Jobs{c} }

// Register holds the options of Jobs.Register.
type Register struct {
	EnforceIndex   bool
	JobModifyIndex uint64
	PreserveCounts bool
	EvalPriority   int
	Submission     *model.JobSubmission
	// PreserveResources keeps the resources of the tasks that the job already has.
	PreserveResources bool
	// KeepScaled is for jobs that come from a file. A group that was scaled keeps its current count, unless the
	// count in the file differs from the one that the job was last registered with.
	KeepScaled bool
	// KeepSettings keeps what commands such as `steppe env set` have set, unless the file has changed the same value.
	// KeepScaled implies it.
	KeepSettings *model.KeepSettings `json:",omitempty"`
	// Force lets the job go on without the data that it has in a volume.
	Force bool `json:",omitempty"`
}

// Registered is the response to a write that created an evaluation.
type Registered struct {
	EvalID          string
	EvalCreateIndex uint64
	JobModifyIndex  uint64
	Warnings        string
	Index           uint64
	Note            string // what happened to the counts of scaled groups, one line each
}

// Validation is the answer of Validate.
type Validation struct {
	DriverConfigValidated bool
	ValidationErrors      []string
	Error                 string
	Warnings              string
}

// ScaleStatus is the answer of ScaleStatus.
type ScaleStatus struct {
	JobID      string
	Namespace  string
	JobStopped bool
	TaskGroups map[string]struct {
		Desired, Placed, Running, Healthy, Unhealthy int
		Events                                       []*model.ScalingEvent // newest first
	}
}

// List lists jobs.
func (j Jobs) List(ctx context.Context, q *Query) ([]*model.JobListStub, Meta, error) {
	return get[[]*model.JobListStub](ctx, j.c, "/v1/jobs", q)
}

// Register creates or updates a job.
func (j Jobs) Register(ctx context.Context, job *model.Job, r *Register) (*Registered, error) {
	r = cmp.Or(r, &Register{})
	in := struct {
		Job *model.Job
		*Register
	}{job, r}
	return put[Registered](ctx, j.c, "/v1/jobs", nil, in)
}

// JobPlan is the result of Plan: the effects that registering a job would have. Placements and Stops list
// individual instances, and are returned only by Steppe servers.
type JobPlan struct {
	JobModifyIndex     uint64
	Diff               *jobdiff.Job
	Annotations        *model.PlanAnnotations
	FailedTGAllocs     map[string]*model.AllocationMetric
	CreatedEvals       []*model.Evaluation
	Placements         []PlannedPlacement
	Stops              []PlannedStop
	NextPeriodicLaunch time.Time
	Warnings           string
	Note               string // as in Registered
	// Replaced lists all instances that the update will replace. Stops lists only those of its first step.
	Replaced []PlannedStop
	// DataLoss repeats the warnings about data that is lost when instances are stopped or replaced.
	DataLoss []string `json:",omitempty"`
}

// PlannedPlacement is an instance that would be placed.
type PlannedPlacement struct{ TaskGroup, Name, NodeID, NodeName, PreviousAllocation string }

// PlannedStop is an instance that would be stopped.
type PlannedStop struct{ ID, TaskGroup, Name, NodeID, NodeName, Description string }

// Plan reports what registering a job would do; nothing is changed.
func (j Jobs) Plan(ctx context.Context, job *model.Job, diff bool, q *Query) (*JobPlan, error) {
	return j.PlanWith(ctx, job, nil, diff, q)
}

// PlanWith is like Plan, with registration options. With the query parameter "context", the diff includes
// unchanged fields too.
func (j Jobs) PlanWith(ctx context.Context, job *model.Job, r *Register, diff bool, q *Query) (*JobPlan, error) {
	in := struct {
		Job  *model.Job
		Diff bool
		*Register
	}{job, diff, r}
	return put[JobPlan](ctx, j.c, "/v1/job/"+esc(job.ID)+"/plan", q, in)
}

// JobCheck is a change of several jobs: the Namespaces are created, the jobs in Purge are
// removed, and the Jobs are registered in their order.
type JobCheck struct {
	Namespaces []string
	Purge      []model.NamespacedID
	Jobs       []CheckedJob
	// DryRun makes permission to plan the jobs sufficient, instead of permission to register them.
	DryRun bool
}

// CheckedJob is a job of a JobCheck, with those registration options that affect the stored job.
type CheckedJob struct {
	Job                                           *model.Job
	PreserveCounts, PreserveResources, KeepScaled bool
}

// RefusedJob identifies a job of a JobCheck by its index, and says why it would be refused.
type RefusedJob struct {
	Position int
	Reason   string
}

// Check reports which jobs of a change the servers would refuse, and changes nothing.
// Unlike Plan it counts the jobs against their quotas together.
func (j Jobs) Check(ctx context.Context, check *JobCheck, q *Query) ([]RefusedJob, error) {
	var out struct{ Refused []RefusedJob }
	_, err := j.c.Put(ctx, "/v1/jobs/check", q, check, &out)
	return out.Refused, err
}

// Validate checks a job without registering it.
func (j Jobs) Validate(ctx context.Context, job *model.Job) (*Validation, error) {
	return put[Validation](ctx, j.c, "/v1/validate/job", nil, map[string]any{"Job": job})
}

// ParseHCL has the agent parse a job file.
func (j Jobs) ParseHCL(ctx context.Context, text, variables string, canonicalize bool) (*model.Job, error) {
	return put[model.Job](ctx, j.c, "/v1/jobs/parse", nil, map[string]any{"JobHCL": text, "Variables": variables, "Canonicalize": canonicalize})
}

// Get reads a job.
func (j Jobs) Get(ctx context.Context, id string, q *Query) (*model.Job, Meta, error) {
	return getObject[model.Job](ctx, j.c, "/v1/job/"+esc(id), q)
}

// Versions lists a job's versions, newest first.
func (j Jobs) Versions(ctx context.Context, id string, q *Query) ([]*model.Job, Meta, error) {
	var out struct{ Versions []*model.Job }
	m, err := j.c.Get(ctx, "/v1/job/"+esc(id)+"/versions", q, &out)
	return out.Versions, m, err
}

// VersionDiffs lists a job's versions, newest first, with the diff of each against its predecessor; the oldest has
// none. With the query parameter diff_version or diff_tag, every version is compared with that one instead,
// including itself.
func (j Jobs) VersionDiffs(ctx context.Context, id string, q *Query) ([]*model.Job, []*jobdiff.Job, Meta, error) {
	var out struct {
		Versions []*model.Job
		Diffs    []*jobdiff.Job
	}
	m, err := j.c.Get(ctx, "/v1/job/"+esc(id)+"/versions", with(q, "diffs", "true"), &out)
	return out.Versions, out.Diffs, m, err
}

// Allocations lists a job's allocations. If all is true, it includes those of earlier jobs with the same id.
func (j Jobs) Allocations(ctx context.Context, id string, all bool, q *Query) ([]*model.AllocListStub, Meta, error) {
	return get[[]*model.AllocListStub](ctx, j.c, "/v1/job/"+esc(id)+"/allocations", with(q, "all", boolText(all)))
}

// Evaluations lists a job's evaluations.
func (j Jobs) Evaluations(ctx context.Context, id string, q *Query) ([]*model.Evaluation, Meta, error) {
	return get[[]*model.Evaluation](ctx, j.c, "/v1/job/"+esc(id)+"/evaluations", q)
}

// Summary counts a job's allocations.
func (j Jobs) Summary(ctx context.Context, id string, q *Query) (*model.JobSummary, Meta, error) {
	return getObject[model.JobSummary](ctx, j.c, "/v1/job/"+esc(id)+"/summary", q)
}

// Actions lists the actions of a job's tasks. Allocations.Exec runs one.
func (j Jobs) Actions(ctx context.Context, id string, q *Query) ([]model.JobAction, Meta, error) {
	return get[[]model.JobAction](ctx, j.c, "/v1/job/"+esc(id)+"/actions", q)
}

// Standing reads a job's status as the command line shows it.
func (j Jobs) Standing(ctx context.Context, id string, q *Query) (*standing.Standing, Meta, error) {
	return getObject[standing.Standing](ctx, j.c, "/v1/standing/job/"+esc(id), q)
}

// Submission reads the job file from which a version was registered.
func (j Jobs) Submission(ctx context.Context, id string, version uint64, q *Query) (*model.JobSubmission, Meta, error) {
	return getObject[model.JobSubmission](ctx, j.c, "/v1/job/"+esc(id)+"/submission", with(q, "version", strconv.FormatUint(version, 10)))
}

// Deregister stops a job. If purge is true, it also deletes it.
func (j Jobs) Deregister(ctx context.Context, id string, purge, noShutdownDelay bool, q *Query) (*Registered, error) {
	var out Registered
	_, err := j.c.Delete(ctx, "/v1/job/"+esc(id), with(q, "strict", "true", "purge", boolText(purge), "no_shutdown_delay", boolText(noShutdownDelay)), &out)
	return &out, err
}

// Evaluate creates a new evaluation for a job.
func (j Jobs) Evaluate(ctx context.Context, id string, forceReschedule bool, q *Query) (*Registered, error) {
	in := map[string]any{"JobID": id, "EvalOptions": map[string]bool{"ForceReschedule": forceReschedule}}
	return put[Registered](ctx, j.c, "/v1/job/"+esc(id)+"/evaluate", q, in)
}

// Scale sets one group's count.
func (j Jobs) Scale(ctx context.Context, id, group string, count int, message string, q *Query) (*Registered, error) {
	return j.ScaleAt(ctx, id, group, count, message, 0, q)
}

// ScaleAt is like Scale, but fails unless the job's modify index equals index. An index of 0 skips the check.
func (j Jobs) ScaleAt(ctx context.Context, id, group string, count int, message string, index uint64, q *Query) (*Registered, error) {
	in := map[string]any{
		"Target": map[string]string{"Group": group}, "Count": count, "Message": message, "EnforceIndex": index != 0, "JobModifyIndex": index,
	}
	return put[Registered](ctx, j.c, "/v1/job/"+esc(id)+"/scale", q, in)
}

// ScaleStatus reads the counts of a job's groups.
func (j Jobs) ScaleStatus(ctx context.Context, id string, q *Query) (*ScaleStatus, Meta, error) {
	return getObject[ScaleStatus](ctx, j.c, "/v1/job/"+esc(id)+"/scale", q)
}

// Dispatch holds the payload and options of Jobs.Dispatch.
type Dispatch struct {
	Payload          []byte
	Meta             map[string]string
	IDPrefixTemplate string `json:"IdPrefixTemplate"`
	Priority         int    // 0 means the job's own priority
	Token            string `json:"-"` // idempotency token: dispatches with the same token create one child job
}

// Launched identifies the child job that was launched. EvalID is "" if the child already existed.
type Launched struct {
	JobID           string
	EvalID          string
	EvalCreateIndex uint64
}

// Dispatch launches a parameterized job.
func (j Jobs) Dispatch(ctx context.Context, id string, d *Dispatch, q *Query) (*Launched, error) {
	d = cmp.Or(d, &Dispatch{})
	var out struct {
		Launched
		DispatchedJobID string
	}
	_, err := j.c.Put(ctx, "/v1/job/"+esc(id)+"/dispatch", with(q, "idempotency_token", d.Token), d, &out)
	out.JobID = out.DispatchedJobID
	return &out.Launched, err
}

// PeriodicForce launches a periodic job now.
func (j Jobs) PeriodicForce(ctx context.Context, id string, q *Query) (*Launched, error) {
	var out struct {
		Launched
		LaunchedJobID string
	}
	_, err := j.c.Put(ctx, "/v1/job/"+esc(id)+"/periodic/force", q, nil, &out)
	out.JobID = out.LaunchedJobID
	return &out.Launched, err
}

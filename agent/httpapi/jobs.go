package httpapi

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"

	"github.com/steppe-project/steppe/agent/jobcheck"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/jobdiff"
	"github.com/steppe-project/steppe/model/rules"
)

func (s *Server) jobRoutes() []Route {
	return []Route{
		get("/v1/jobs", "List jobs, or register one. With `spec`, each has its whole specification, and with `outline` the names that it takes.", s.listJobs).
			paged().ofNamespace(isErrorIfStrict).
			with(http.MethodPut, s.registerJob).faults(http.StatusInternalServerError),
		get("/v1/jobs/statuses", "List jobs with their instances and newest deployment, the last changed first; a body names the Jobs.", s.jobStatuses).
			paged().ofNamespace(isErrorIfStrict).
			with(http.MethodPut, s.jobStatuses),
		put("/v1/jobs/check", "Tell which of the Jobs would be refused if they were registered in turn, "+
			"after creating the Namespaces and removing the jobs in Purge.", s.checkJobs),
		here(put("/v1/jobs/parse", "Turn a job file into the job's JSON; without Canonicalize, attributes of the job that the file leaves out are null.",
			s.parseJob))[0].
			needs(rpc.Can(acl.Namespace, acl.ParseJob, acl.SubmitJob).In(rpc.ScopeRows)),
		here(put("/v1/validate/job", "Check a job without registering it.", s.validateJob))[0].
			needs(rpc.Can(acl.Namespace, acl.ReadJob, acl.SubmitJob).In(rpc.ScopeRows)),
		get("/v1/job/{id}", "Read, register or stop a job. `purge` also deletes it.", s.getJob).with(http.MethodPut, s.registerJob).
			with(http.MethodDelete, s.deregisterJob).faults(http.StatusInternalServerError),
		get("/v1/job/{id}/versions", "List a job's versions, newest first. "+
			"With `diffs`, each is compared with the previous one, or with `diff_version` or `diff_tag`.", s.jobVersions),
		get("/v1/job/{id}/allocations", "List a job's allocations.", s.jobAllocs).paged().ofNamespace(isErrorIfStrict),
		get("/v1/job/{id}/actions", "List the actions of a job's tasks.", s.jobActions),
		stream("/v1/job/{id}/action", "Run the `action` of a `task` in the allocation `allocID`, by websocket, as exec does.", s.jobAction),
		get("/v1/job/{id}/evaluations", "List a job's evaluations.", s.jobEvals).paged().ofNamespace(isErrorIfStrict),
		get("/v1/job/{id}/summary", "Count a job's allocations by group and state.", s.jobSummary),
		get("/v1/standing/job/{id}", "Read a job's status as the command line shows it: a Word, and the Cause if something went wrong.", s.jobStanding),
		get("/v1/job/{id}/submission", "Read the text a job version came from.", s.jobSubmission),
		put("/v1/job/{id}/evaluate", "Have the scheduler look at a job again.", s.evaluateJob),
		put("/v1/job/{id}/restart", "Start the operation that restarts a job's instances, or only plan that.", s.restartJob),
		put("/v1/job/{id}/plan", "Preview registering a job. With `context`, the diff includes unchanged fields.",
			s.planJob).faults(http.StatusInternalServerError),
		get("/v1/job/{id}/scale", "Read the counts of a job's groups, or change one.", s.jobScaleStatus).
			with(http.MethodPut, s.scaleJob),
		get("/v1/job/{id}/autoscaling", "Read why a job's autoscaled groups have their counts.", s.jobAutoscaling),
		put("/v1/job/{id}/dispatch", "Launch a parameterized job.", s.dispatchJob),
		put("/v1/job/{id}/periodic/force", "Launch a periodic job now.", s.forceJob),
	}
}

func (s *Server) listJobs(q *request) (any, error) {
	meta, err := q.flag("meta")
	if err != nil {
		return nil, err
	}
	spec, err := q.flag("spec")
	if err != nil {
		return nil, err
	}
	outline, err := q.flag("outline")
	if err != nil {
		return nil, err
	}
	out, err := callRead(q, &msg.JobList, &msg.JobListRequest{QueryOptions: q.query, WithMeta: meta, WithSpec: spec, WithOutline: outline})
	return orEmpty(out.Jobs), err
}

func (s *Server) jobStatuses(q *request) (any, error) {
	var body struct {
		Jobs            []model.NamespacedID
		IncludeChildren bool
	}
	if err := q.body(&body, true); err != nil {
		return nil, err
	}
	children, err := q.flag("include_children")
	if err != nil {
		return nil, err
	}
	out, err := callRead(q, &msg.JobStatuses, &msg.JobStatusesRequest{
		QueryOptions: q.query, Jobs: body.Jobs, IncludeChildren: children || body.IncludeChildren,
	})
	return orEmpty(out.Jobs), err
}

// registerBody is the request body for registering a job. Unknown fields of the job become warnings.
type registerBody struct {
	Job               json.RawMessage
	Submission        *model.JobSubmission
	EnforceIndex      bool
	JobModifyIndex    uint64
	PreserveCounts    bool
	PreserveResources bool
	KeepScaled        bool
	KeepSettings      *model.KeepSettings
	EvalPriority      int
	Region            string
	Namespace         string
	// Force lets the job go on without the data of a volume. Nomad's clients can say that only with PolicyOverride.
	Force, PolicyOverride bool
}

func (b *registerBody) forces() bool { return b.Force || b.PolicyOverride }

// job reads the job of a request, and finds the region that the request is for.
func (q *request) job(body registerBody) (*model.Job, []string, error) {
	raw := body.Job
	if len(raw) == 0 || string(raw) == "null" {
		return nil, nil, &statusError{http.StatusBadRequest, "Job must be specified"}
	}
	job, warnings, err := model.DecodeJob(raw)
	if err != nil {
		return nil, nil, &statusError{http.StatusBadRequest, err.Error()}
	}
	if job.Msgsize() > maxDecodedJobBytes {
		return nil, nil, &statusError{http.StatusBadRequest, fmt.Sprintf("with its defaults the job has more than %d MiB: split it", maxDecodedJobBytes>>20)}
	}
	if job.ID == "" && job.Name == "" {
		return nil, nil, &statusError{http.StatusBadRequest, "Job ID hasn't been provided"}
	}
	// A request without a region goes to the job's region. Clients fill in "global" for a job without one, so that counts as unset.
	q.query.Region = cmp.Or(q.query.Region, body.Region)
	if q.query.Region == "" && job.Region != model.DefaultRegion {
		q.query.Region = job.Region
	}
	if ns := q.query.Namespace; ns != "" && ns != model.AllNamespaces && (job.Namespace == "" || job.Namespace == model.DefaultNamespace) {
		job.Namespace = ns
	}
	return job, warnings, nil
}

// maxDecodedJobBytes is the largest job that the Raft log accepts. Checking it early avoids copying an oversized job several
// times before it is refused.
const maxDecodedJobBytes = 32 << 20

func (s *Server) registerJob(q *request) (any, error) {
	var body registerBody
	if err := q.body(&body, false); err != nil {
		return nil, asBadRequest(err)
	}
	job, warnings, err := q.job(body)
	if err != nil {
		return nil, err
	}
	if id := q.r.PathValue("id"); id != "" && id != job.ID {
		return nil, &statusError{http.StatusBadRequest, "Job ID does not match name"}
	}
	req := &msg.JobRegisterRequest{
		WriteOptions: q.writeOptions(), Job: job, Submission: body.Submission,
		EnforceIndex: body.EnforceIndex, JobModifyIndex: body.JobModifyIndex,
		PreserveCounts: body.PreserveCounts, PreserveResources: body.PreserveResources, KeepScaled: body.KeepScaled, EvalPriority: body.EvalPriority,
		KeepSettings: body.KeepSettings, Force: body.forces(),
	}
	req.Namespace = job.Namespace
	out, err := callWrite(q, &msg.JobRegister, req)
	if err != nil {
		return nil, jobFault(job, err)
	}
	if out.Warnings != "" {
		warnings = append(warnings, out.Warnings)
	}
	return registeredReply{
		EvalID: out.EvalID, EvalCreateIndex: out.EvalCreateIndex, JobModifyIndex: out.JobModifyIndex,
		Index: out.Index, Warnings: warningText(warnings), Note: strings.Join(out.Notes, "\n"),
	}, nil
}

// jobFault sets status 400 for an invalid job that has routes. That is compatible, because the clients that expect 500 do not support routes.
func jobFault(job *model.Job, err error) error {
	if model.CodeOf(err) == model.CodeInvalid && job.HasRoutes() {
		return asBadRequest(err)
	}
	return err
}

func (s *Server) planJob(q *request) (any, error) {
	var body struct {
		registerBody
		Diff bool
	}
	if err := q.body(&body, false); err != nil {
		return nil, asBadRequest(err)
	}
	job, warnings, err := q.job(body.registerBody)
	if err != nil {
		return nil, err
	}
	if q.r.PathValue("id") != job.ID {
		return nil, &statusError{http.StatusBadRequest, "Job ID does not match"}
	}
	req := &msg.JobPlanRequest{
		WriteOptions: q.writeOptions(), Job: job, Diff: body.Diff,
		PreserveCounts: body.PreserveCounts, PreserveResources: body.PreserveResources, KeepScaled: body.KeepScaled,
		KeepSettings: body.KeepSettings,
	}
	req.Namespace = job.Namespace
	out, err := callWrite(q, &msg.JobPlan, req)
	if err != nil {
		return nil, jobFault(job, err)
	}
	if out.Warnings != "" {
		warnings = append(warnings, out.Warnings)
	}
	return jobReplyOf(out, warningText(warnings)), q.dropContext(out.Diff)
}

// dropContext removes unchanged fields from diffs unless ?context is set, because existing clients print
// everything that they receive.
func (q *request) dropContext(diffs ...*jobdiff.Job) error {
	whole, err := q.flag("context")
	for _, d := range diffs {
		if d != nil && !whole {
			d.DropContext()
		}
	}
	return err
}

func (s *Server) validateJob(q *request) (any, error) {
	var body registerBody
	if err := q.body(&body, false); err != nil {
		return nil, err
	}
	job, warnings, err := q.job(body)
	if err != nil {
		return nil, err
	}
	if q.foreign() {
		if err := q.knownRegion(); err != nil {
			return nil, err
		}
	}
	job.Canonicalize()
	drivers := jobcheck.Drivers(job, nil)
	warnings = append(warnings, rules.Warnings(job)...)
	for _, c := range drivers.Cautions {
		warnings = append(warnings, c.String())
	}
	return validationOf(append(rules.Problems(job), drivers.Problems...), warnings), nil
}

func (q *request) jobQuery() *msg.JobQuery {
	return &msg.JobQuery{QueryOptions: q.query, JobID: q.r.PathValue("id")}
}

var errJobNotFound = model.Errorf(model.CodeNotFound, "job not found")

func (s *Server) getJob(q *request) (any, error) {
	out, err := callRead(q, &msg.JobGet, q.jobQuery())
	if err != nil {
		return nil, err
	}
	if out.Job == nil {
		return nil, errJobNotFound
	}
	return out.Job, nil
}

func (s *Server) deregisterJob(q *request) (any, error) {
	purge, err := q.flag("purge")
	if err != nil {
		return nil, err
	}
	forever, err := q.flag("forever")
	if err != nil {
		return nil, err
	}
	if forever && !purge {
		return nil, bad("forever erases a purged job: give purge=true too")
	}
	noDelay, err := q.flag("no_shutdown_delay")
	if err != nil {
		return nil, err
	}
	priority, err := q.number("eval_priority")
	if err != nil {
		return nil, err
	}
	out, err := call(q, &msg.JobDeregister, &msg.JobDeregisterRequest{
		WriteOptions: q.writeOptions(), JobID: q.r.PathValue("id"), Purge: purge, Forever: forever, NoShutdownDelay: noDelay, EvalPriority: int(priority),
	})
	if model.CodeOf(err) == model.CodeNotFound && !q.strict() {
		q.index(0)
		return registeredReply{Warnings: "job not found: nothing was stopped"}, nil
	}
	return q.registered(out, err)
}

// registered answers a write that created an evaluation.
func (q *request) registered(out *msg.JobRegisterResponse, err error) (any, error) {
	if err != nil {
		return nil, err
	}
	q.index(out.Index)
	return registeredReply{
		EvalID: out.EvalID, EvalCreateIndex: out.EvalCreateIndex, JobModifyIndex: out.JobModifyIndex,
		Index: out.Index, Warnings: out.Warnings, Note: strings.Join(out.Notes, "\n"),
	}, nil
}

func (s *Server) jobAllocs(q *request) (any, error) {
	all, err := q.flag("all")
	if err != nil {
		return nil, err
	}
	resources, err := q.flag("resources")
	if err != nil {
		return nil, err
	}
	out, err := callList(q, &msg.AllocList, &msg.AllocListRequest{
		QueryOptions: q.query, JobID: q.r.PathValue("id"), AllVersion: all, TaskStates: true, Resources: resources,
	})
	return orEmpty(out.Allocs), err
}

func (s *Server) jobEvals(q *request) (any, error) {
	out, err := callList(q, &msg.EvalList, &msg.EvalListRequest{QueryOptions: q.query, JobID: q.r.PathValue("id")})
	return orEmpty(out.Evals), err
}

func (s *Server) jobStanding(q *request) (any, error) {
	out, err := callRead(q, &msg.JobStanding, q.jobQuery())
	if err != nil {
		return nil, err
	}
	if out.Standing == nil {
		return nil, errJobNotFound
	}
	return out.Standing, nil
}

func (s *Server) jobSummary(q *request) (any, error) {
	out, err := callRead(q, &msg.JobSummary, q.jobQuery())
	if err != nil {
		return nil, err
	}
	if out.Summary == nil {
		return nil, errJobNotFound
	}
	return out.Summary, nil
}

func (s *Server) jobSubmission(q *request) (any, error) {
	version, err := q.number("version")
	if err != nil {
		return nil, err
	}
	req := q.jobQuery()
	req.Version = uint64(version)
	out, err := callRead(q, &msg.JobSubmission, req)
	if err != nil {
		return nil, err
	}
	if out.Submission == nil {
		return nil, model.Errorf(model.CodeNotFound, "job source not found")
	}
	return out.Submission, nil
}

func (s *Server) evaluateJob(q *request) (any, error) {
	var body struct {
		JobID       string
		EvalOptions struct{ ForceReschedule bool }
	}
	if err := q.body(&body, true); err != nil {
		return nil, err
	}
	id, err := q.pathID("Job", body.JobID)
	if err != nil {
		return nil, err
	}
	out, err := call(q, &msg.JobEvaluate, &msg.JobEvaluateRequest{
		WriteOptions: q.writeOptions(), JobID: id, ForceReschedule: body.EvalOptions.ForceReschedule,
	})
	return q.registered(out, err)
}

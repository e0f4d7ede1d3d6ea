package httpapi

import (
	"net/http"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
)

func (s *Server) deploymentRoutes() []Route {
	write := func(path, doc string, h Handler) Route {
		return put(path, doc, h).faults(http.StatusInternalServerError)
	}
	return []Route{
		get("/v1/deployments", "List deployments.", s.listDeployments).paged().ofNamespace(isErrorIfStrict),
		get("/v1/deployment/{id}", "Read a deployment.", s.getDeployment),
		get("/v1/deployment/allocations/{id}", "List a deployment's allocations.", s.deploymentAllocs).paged(),
		write("/v1/deployment/fail/{id}", "Fail a deployment.", s.failDeployment),
		write("/v1/deployment/pause/{id}", "Pause a deployment, or have it go on.", s.pauseDeployment),
		write("/v1/deployment/promote/{id}", "Promote a deployment's canaries.", s.promoteDeployment),
		write("/v1/deployment/allocation-health/{id}", "Say which allocations of a deployment are healthy.", s.setAllocHealth),
		write("/v1/deployment/unblock/{id}", "Refused: no deployment waits for those of other regions.", s.unblockDeployment),
		get("/v1/scaling/policies", "List scaling policies: all, or those of a job, or of a type.", s.listScalingPolicies).
			paged().ofNamespace(isErrorIfStrict),
		get("/v1/scaling/policy/{id}", "Read a scaling policy.", s.getScalingPolicy),
		get("/v1/job/{id}/deployments", "List a job's deployments.", s.jobDeployments).ofNamespace(isErrorIfStrict),
		get("/v1/job/{id}/deployment", "Read a job's newest deployment.", s.newestDeployment),
		write("/v1/job/{id}/revert", "Take a job back to an older version.", s.revertJob),
		write("/v1/job/{id}/stable", "Mark a job's version as stable or not stable.", s.setJobStable),
		write("/v1/job/{id}/versions/{tag}/tag", "Give a job's version a name, or remove the name.", s.tagVersion).with(http.MethodDelete, s.untagVersion),
	}
}

func (s *Server) listDeployments(q *request) (any, error) {
	if err := checkPrefix(q.query.Prefix); err != nil {
		return nil, err
	}
	out, err := callRead(q, &msg.DeploymentList, &msg.DeploymentListRequest{QueryOptions: q.query})
	return orEmpty(out.Deployments), err
}

// jobDeployments lists a job's deployments, newest first.
func (s *Server) jobDeployments(q *request) (any, error) {
	list, err := q.deploymentsOfJob()
	return orEmpty(list), err
}

// newestDeployment reads a job's newest deployment; null for none.
func (s *Server) newestDeployment(q *request) (any, error) {
	list, err := q.deploymentsOfJob()
	if err != nil || len(list) == 0 {
		return nil, err
	}
	return list[0], nil
}

func (q *request) deploymentsOfJob() ([]*model.Deployment, error) {
	all, err := q.flag("all")
	if err != nil {
		return nil, err
	}
	out, err := callRead(q, &msg.JobDeployments, &msg.JobQuery{QueryOptions: q.query, JobID: q.r.PathValue("id"), All: all})
	return out.Deployments, err
}

func (s *Server) getDeployment(q *request) (any, error) {
	out, err := callRead(q, &msg.DeploymentGet, &msg.IDQuery{QueryOptions: q.query, ID: q.r.PathValue("id")})
	if err != nil {
		return nil, err
	}
	if out.Deployment == nil {
		return nil, model.Errorf(model.CodeNotFound, "deployment not found")
	}
	return out.Deployment, nil
}

func (s *Server) deploymentAllocs(q *request) (any, error) {
	if err := checkPrefix(q.query.Prefix); err != nil {
		return nil, err
	}
	out, err := callRead(q, &msg.AllocList,
		&msg.AllocListRequest{QueryOptions: q.query, DeploymentID: q.r.PathValue("id"), TaskStates: true})
	return orEmpty(out.Allocs), err
}

// deploymentUpdated is the answer to a write of a deployment.
type deploymentUpdated struct {
	EvalID                string
	EvalCreateIndex       uint64
	DeploymentModifyIndex uint64
	RevertedJobVersion    *uint64
	Index                 uint64
}

func (q *request) deploymentWritten(out *msg.DeploymentWriteResponse, err error) (any, error) {
	if err != nil {
		return nil, err
	}
	q.index(out.Index)
	reply := deploymentUpdated{EvalID: out.EvalID, EvalCreateIndex: out.EvalCreateIndex, DeploymentModifyIndex: out.ModifyIndex, Index: out.Index}
	if out.Reverted {
		reply.RevertedJobVersion = &out.RevertedTo
	}
	return reply, nil
}

func (s *Server) failDeployment(q *request) (any, error) {
	var body struct{ DeploymentID string }
	if err := q.body(&body, true); err != nil {
		return nil, asBadRequest(err)
	}
	return q.setDeploymentStatus(body.DeploymentID, model.DeploymentFailed)
}

// pauseDeployment pauses or resumes a deployment.
func (s *Server) pauseDeployment(q *request) (any, error) {
	var body struct {
		DeploymentID string
		Pause        bool
	}
	if err := q.body(&body, false); err != nil {
		return nil, asBadRequest(err)
	}
	if body.Pause {
		return q.setDeploymentStatus(body.DeploymentID, model.DeploymentPaused)
	}
	return q.setDeploymentStatus(body.DeploymentID, model.DeploymentRunning)
}

func (q *request) setDeploymentStatus(bodyID, status string) (any, error) {
	id, err := q.pathID("Deployment", bodyID)
	if err != nil {
		return nil, err
	}
	return q.deploymentWritten(call(q, &msg.DeploymentStatus, &msg.DeploymentStatusRequest{
		WriteOptions: q.writeOptions(), DeploymentID: id, Status: status,
	}))
}

// promoteDeployment promotes canaries.
func (s *Server) promoteDeployment(q *request) (any, error) {
	var body struct {
		DeploymentID string
		All          bool
		Groups       []string
	}
	if err := q.body(&body, false); err != nil {
		return nil, asBadRequest(err)
	}
	id, err := q.pathID("Deployment", body.DeploymentID)
	if err != nil {
		return nil, err
	}
	return q.deploymentWritten(call(q, &msg.DeploymentPromote, &msg.DeploymentPromoteRequest{
		WriteOptions: q.writeOptions(), DeploymentID: id, All: body.All, Groups: body.Groups,
	}))
}

// setAllocHealth records an operator's verdict on the health of allocations.
func (s *Server) setAllocHealth(q *request) (any, error) {
	var body struct {
		DeploymentID           string
		HealthyAllocationIDs   []string
		UnhealthyAllocationIDs []string
	}
	if err := q.body(&body, false); err != nil {
		return nil, asBadRequest(err)
	}
	id, err := q.pathID("Deployment", body.DeploymentID)
	if err != nil {
		return nil, err
	}
	return q.deploymentWritten(call(q, &msg.AllocHealth, &msg.AllocHealthRequest{
		WriteOptions: q.writeOptions(), DeploymentID: id, Healthy: body.HealthyAllocationIDs, Unhealthy: body.UnhealthyAllocationIDs,
	}))
}

// unblockDeployment always fails. Steppe has no multi-region deployments, so no deployment is ever blocked.
func (s *Server) unblockDeployment(q *request) (any, error) {
	if _, err := s.getDeployment(q); err != nil {
		return nil, err
	}
	return nil, bad("deployment %s is not blocked: a region never waits for the others; to resume a rollout, run its command again",
		q.r.PathValue("id"))
}

package httpapi

import (
	"net/http"
)

func (s *Server) rolloutRoutes() []Route {
	write := func(path, doc string, h func(*deploymentCall) (any, error)) Route {
		return put(path, doc, rolled(h)).faults(http.StatusInternalServerError)
	}
	return []Route{
		get("/v1/deployments", "List deployments.", rolled(listDeployments)),
		get("/v1/deployment/{id}", "Read a deployment.", rolled(getDeployment)),
		get("/v1/deployment/allocations/{id}", "List a deployment's allocations.", rolled(deploymentAllocs)),
		write("/v1/deployment/fail/{id}", "Fail a deployment.", failDeployment),
		write("/v1/deployment/pause/{id}", "Pause a deployment, or have it go on.", pauseDeployment),
		write("/v1/deployment/promote/{id}", "Promote a deployment's canaries.", promoteDeployment),
		write("/v1/deployment/allocation-health/{id}", "Say which allocations of a deployment are healthy.", setAllocHealth),
		write("/v1/deployment/unblock/{id}", "Refused: no deployment waits for those of other regions.", unblockDeployment),
		get("/v1/scaling/policies", "List scaling policies: all, or those of a job, or of a type.", rolled(listScalingPolicies)),
		get("/v1/scaling/policy/{id}", "Read a scaling policy.", rolled(getScalingPolicy)),
		get("/v1/job/{id}/deployments", "List a job's deployments.", rolled(jobDeployments)),
		get("/v1/job/{id}/deployment", "Read a job's newest deployment.", rolled(newestDeployment)),
		write("/v1/job/{id}/revert", "Take a job back to an older version.", revertJob),
		write("/v1/job/{id}/stable", "Mark a job's version as one to go back to, or not.", setJobStable),
		write("/v1/job/{id}/versions/{tag}/tag", "Give a job's version a name.", tagVersion).with(http.MethodDelete, rolled(untagVersion)),
	}
}

// rolled has package rollout answer.
func rolled(h func(*deploymentCall) (any, error)) Handler {
	return func(q *request) (any, error) {
		if err := checkPrefix(q.query.Prefix); err != nil {
			return nil, err
		}
		body := func(v any, optional bool) error { return asBadRequest(q.body(v, optional)) }
		all, err := q.flag("all")
		if err != nil {
			return nil, err
		}
		return h(&deploymentCall{
			Context: q.r.Context(), Servers: q.servers(), Query: q.query, All: all, Write: q.writeOptions(),
			Path: q.r.PathValue, Param: q.r.URL.Query().Get, Body: body, Meta: q.meta, Index: q.index,
		})
	}
}

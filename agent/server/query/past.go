package query

import (
	"slices"

	"github.com/steppe-project/steppe/agent/rpc/msg"
)

// PastSubjects lists for users what AnswersPast allows.
const PastSubjects = "jobs, allocations, deployments, evaluations, nodes, node pools, namespaces, services, routes and alerts"

// AnswersPast reports whether a method reads only tables that the history records. Any other would find its tables empty.
func AnswersPast(method string) bool {
	return slices.Contains([]string{
		msg.JobGet.Name, msg.JobList.Name, msg.JobStatuses.Name, msg.JobVersions.Name, msg.JobSummary.Name, msg.JobStanding.Name,
		msg.JobScaleInfo.Name, msg.JobDeployments.Name, msg.JobRows.Name, msg.AllocRows.Name, msg.NodeRows.Name,
		msg.ScalingList.Name, msg.ScalingGet.Name, msg.DeploymentList.Name, msg.DeploymentGet.Name, msg.AllocList.Name, msg.AllocGet.Name,
		msg.EvalList.Name, msg.EvalCount.Name, msg.EvalGet.Name, msg.NodeList.Name, msg.NodeGet.Name, msg.NodeAllocs.Name, msg.NodePools.Name,
		msg.Namespaces.Name, msg.ServiceList.Name, msg.ServiceRegistrations.Name, msg.ServiceStatus.Name, msg.RouteList.Name,
		msg.AlertList.Name, msg.SchedulerGet.Name, msg.Search.Name,
	}, method)
}

// searchable returns the kinds of object that a search covers.
func (q *Queries) searchable() []string {
	if q.cfg.Past.IsZero() {
		return prefixContexts
	}
	return prefixContexts[:slices.Index(prefixContexts, contextVariables)]
}

package alloc

import (
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/client/check"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

// Endpoints returns this node's service instances as they were last reported, sorted by id. Both members of a database
// with a replica are marked Sole, because only the servers know which of them is.
func (s *Set) Endpoints() []*msg.CatalogEndpoint {
	var out []*msg.CatalogEndpoint
	for _, r := range s.All() {
		status, a := r.Status(), r.Assigned().Alloc
		if status == nil || ended(status.ClientStatus) {
			continue
		}
		for _, service := range status.Services {
			if !a.Pod.Lists(service) {
				continue
			}
			route := service.Route
			route.Sole = apps.Replicated(r.Assigned().Job)
			out = append(out, &msg.CatalogEndpoint{
				Namespace: a.Namespace, Name: service.Name, ID: service.ID, NodeID: a.NodeID,
				Address: service.Address, Port: service.Port, Route: route, Ready: check.Ready(service.Status), Tags: service.Tags,
				JobID: a.JobID, Canary: a.IsCanary(),
			})
		}
	}
	slices.SortFunc(out, func(a, b *msg.CatalogEndpoint) int { return strings.Compare(a.ID, b.ID) })
	return out
}

// Live returns the allocations that have not ended on this node.
func (s *Set) Live() []*model.Allocation {
	return seq.Map(s.LiveAssignments(), func(as *msg.AssignedAlloc) *model.Allocation { return as.Alloc })
}

// LiveAssignments is like Live, with the allocations' jobs.
func (s *Set) LiveAssignments() []*msg.AssignedAlloc {
	var out []*msg.AssignedAlloc
	for _, r := range s.All() {
		if status := r.Status(); status == nil || !ended(status.ClientStatus) {
			out = append(out, r.Assigned())
		}
	}
	return out
}

package alloc

import (
	"slices"

	"github.com/steppe-project/steppe/agent/client/check"
	"github.com/steppe-project/steppe/model"
)

// bind completes a service that stands for a Kubernetes Service, which the servers have bound to the pod.
func (v *resolver) bind(s *serviceSpec) {
	bound := v.of.Pod().Service(s.Name)
	if bound == nil {
		return
	}
	s.Bound, s.unready = true, bound.Traffic.Unready
	s.probed = v.of.Group.ReadinessGates() != nil && !s.unready
	for _, block := range v.of.Group.EachService {
		counts := slices.ContainsFunc(block.Checks, func(c *model.ServiceCheck) bool { return c.OnUpdate != "ignore" })
		s.probed = s.probed || counts && !s.unready
	}
	if s.probed || s.unready {
		s.port = nil
	}
}

// probeStatus sums up the checks that decide whether a pod is ready.
func (all *services) probeStatus() string {
	if len(all.closedGates()) > 0 {
		return model.CheckPending
	}
	for _, spec := range all.specs {
		for _, c := range spec.checks {
			switch s := all.live[spec.ID]; {
			case c.ignored():
			case s == nil:
				return model.CheckPending
			case !check.Ready(s.Checks[c.id].Status):
				return s.Checks[c.id].Status
			}
		}
	}
	return model.CheckPassing
}

// closedGates returns the pod's readiness gates that are not open yet.
func (all *services) closedGates() []string {
	if all.assigned == nil {
		return nil
	}
	return all.assigned.Alloc.Pod.ClosedGates(groupOf(all.assigned))
}

package model

import (
	"maps"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
)

// WithHealth returns a new deployment status for the allocation, with the given health.
func (a *Allocation) WithHealth(healthy bool, at time.Time, index uint64) *AllocDeploymentStatus {
	return &AllocDeploymentStatus{Healthy: &healthy, Timestamp: at, Canary: a.IsCanary(), ModifyIndex: index}
}

// MergeHealth returns an allocation's deployment status with the health from a node's report, but with its current
// canary flag, which the servers own. It serves only to replay old logs; see HealthAfterReport.
func MergeHealth(now, report *AllocDeploymentStatus, index uint64) *AllocDeploymentStatus {
	next := *report
	next.ModifyIndex = index
	next.Canary = now != nil && now.Canary
	return &next
}

// HealthAfterReport returns the allocation's deployment status after its node has reported a client
// status. report is nil if the node reported no health. The first verdict stands, except that a
// failed allocation always becomes unhealthy. A verdict from before the allocation joined this
// deployment is ignored.
//
//	nothing ─► healthy ─(fails)─► unhealthy
//	      └──────────────────────────┘
func (a *Allocation) HealthAfterReport(status string, report *AllocDeploymentStatus, now time.Time, index uint64) *AllocDeploymentStatus {
	was := a.DeploymentStatus
	switch {
	case a.DeploymentID == "":
		return was
	case status == ClientFailed && a.ClientStatus != ClientFailed && !a.ServerTerminal():
		if a.Unhealthy() {
			return was
		}
		return a.WithHealth(false, now, index)
	case report == nil || report.Healthy == nil:
		return was
	case was != nil && (was.Healthy != nil || report.ModifyIndex < was.ModifyIndex):
		return was
	}
	return a.WithHealth(*report.Healthy, report.Timestamp, index)
}

// allocTally is what one allocation adds to its deployment's counters.
type allocTally struct{ live, healthy, unhealthy int }

func tallyOf(a *Allocation) (w allocTally) {
	if !a.Terminal() && a.ClientStatus != ClientUnknown || a.Completed() {
		w.live++
		if a.Healthy() {
			w.healthy++
		}
	}
	if a.Unhealthy() {
		w.unhealthy++
	}
	return w
}

// joinedDeployment reports whether an allocation is new in its deployment.
func joinedDeployment(before, after *Allocation) bool {
	return before == nil || before.DeploymentID != after.DeploymentID
}

// CountsInDeployment reports whether a change of an allocation affects its deployment's counters.
// before is nil for a new allocation.
func CountsInDeployment(before, after *Allocation) bool {
	return after.DeploymentID != "" && (joinedDeployment(before, after) || tallyOf(before) != tallyOf(after))
}

// CountAlloc updates the counters for a change of an allocation. It modifies d.
func (d *Deployment) CountAlloc(before, after *Allocation, now time.Time, index uint64) {
	s := d.TaskGroups[after.TaskGroup]
	if s == nil {
		return
	}
	var was allocTally
	is, fresh := tallyOf(after), joinedDeployment(before, after)
	if !fresh {
		was = tallyOf(before)
	}
	s.LiveAllocs += is.live - was.live
	s.HealthyAllocs += is.healthy - was.healthy
	s.UnhealthyAllocs += is.unhealthy - was.unhealthy
	if is.healthy > was.healthy {
		s.ResetDeadline(now)
	}
	if !fresh {
		d.HealthIndex = index
		return
	}
	s.PlacedAllocs++
	if after.IsCanary() {
		s.PlacedCanaries = append(s.PlacedCanaries, after.ID)
	}
}

// SetSize sets the size of a system job's group to the number of participating nodes, and caps the requested canaries at that
// number. It reports whether anything changed. The scheduler recounts the nodes on every evaluation.
func (s *DeploymentState) SetSize(nodes, canary int) bool {
	canaries := s.DesiredCanaries
	if s.NeedsPromotion() {
		canaries = max(1, min(canary, nodes))
	}
	news := s.DesiredTotal != nodes || s.DesiredCanaries != canaries
	s.DesiredTotal, s.DesiredCanaries = nodes, canaries
	return news
}

// ResizeDeployment copies the group sizes from a plan's deployment to d, for system jobs only. The callback row returns a
// writable copy of d, and is called only if a size differs.
func ResizeDeployment(d, plan *Deployment, job *Job, row func(id string) *Deployment) {
	if job.Type != JobTypeSystem {
		return
	}
	for name, s := range d.TaskGroups {
		p := plan.TaskGroups[name]
		if p == nil || p.DesiredTotal == s.DesiredTotal && (!s.NeedsPromotion() || p.DesiredCanaries == s.DesiredCanaries) {
			continue
		}
		next := row(d.ID).TaskGroups[name]
		next.DesiredTotal = p.DesiredTotal
		if next.NeedsPromotion() {
			next.DesiredCanaries = p.DesiredCanaries
		}
	}
}

// HasNoNodes reports whether no node takes part in a system job's deployment.
func (d *Deployment) HasNoNodes() bool {
	return !seq.Any(maps.Values(d.TaskGroups), func(s *DeploymentState) bool { return s.DesiredTotal > 0 })
}

// NoneHealthy reports whether the deployment has no healthy allocation. Such a deployment is not successful,
// even if no node is left to run it.
func (d *Deployment) NoneHealthy() bool {
	return !seq.Any(maps.Values(d.TaskGroups), func(s *DeploymentState) bool { return s.HealthyAllocs > 0 })
}

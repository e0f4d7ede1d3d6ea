package model

import (
	"time"
)

// WithHealth is an allocation's part in its deployment with that word on its health.
func (a *Allocation) WithHealth(healthy bool, at time.Time, index uint64) *AllocDeploymentStatus {
	return &AllocDeploymentStatus{Healthy: &healthy, Timestamp: at, Canary: a.IsCanary(), ModifyIndex: index}
}

// MergeHealth takes a node's word on health; whether the allocation is a canary
// is the servers'. It is for what was before feature level Deployments.
func MergeHealth(now, report *AllocDeploymentStatus, index uint64) *AllocDeploymentStatus {
	next := *report
	next.ModifyIndex = index
	next.Canary = now != nil && now.Canary
	return &next
}

// HealthAfterReport is an allocation's part in its deployment after a report with a client status (and
// report nil: the node says nothing of health). The first word counts; but what fails is
// not healthy, whatever was said. A report of what the node knew before the allocation
// was in this deployment says nothing of it.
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

// weight is what an allocation counts in its deployment.
type weight struct{ live, healthy, unhealthy int }

func weigh(a *Allocation) (w weight) {
	if !a.Terminal() && a.ClientStatus != ClientUnknown {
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

// joined tells whether an allocation is new in its deployment.
func joined(before, after *Allocation) bool {
	return before == nil || before.DeploymentID != after.DeploymentID
}

// CountsInDeployment tells whether a change of an allocation (before is nil for one that is placed)
// changes what its deployment counts.
func CountsInDeployment(before, after *Allocation) bool {
	return after.DeploymentID != "" && (joined(before, after) || weigh(before) != weigh(after))
}

// Count counts a change of an allocation in its deployment, which may be changed.
func (d *Deployment) Count(before, after *Allocation, now time.Time, index uint64) {
	s := d.TaskGroups[after.TaskGroup]
	if s == nil {
		return
	}
	var was weight
	is, fresh := weigh(after), joined(before, after)
	if !fresh {
		was = weigh(before)
	}
	s.LiveAllocs += is.live - was.live
	s.HealthyAllocs += is.healthy - was.healthy
	s.UnhealthyAllocs += is.unhealthy - was.unhealthy
	if is.healthy > was.healthy {
		s.Progressed(now)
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

// UsesDeployment tells whether a plan brings a deployment, or old versions beside the new one.
func (p *Plan) UsesDeployment() bool {
	if p.Deployment != nil {
		return true
	}
	for _, g := range p.Groups {
		if g != nil && g.OfPrevious {
			return true
		}
	}
	return false
}

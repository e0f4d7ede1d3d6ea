// This file holds what scheduler, state machine, leader and CLI mean by a
// deployment. It is part of the model: pure.
//
//	            ┌─ paused ◄─► running ─┐
//	created ────┤                      ├─► successful | failed | cancelled
//	            └──────────────────────┘
//
// Contract and invariants:
//
//   - Updates of services and system jobs are deployments, of groups that have a count and
//     replace max_parallel instances at a time. max_parallel 0 replaces all at once, without
//     one.
//   - A system job has as many instances as there are nodes for it: the scheduler says how
//     many, anew with each decision (see Size). Its canaries take the places of instances.
//   - A job has at most one deployment that is active, and it is of the newest version.
//   - A group waits with its canaries until it is promoted; then they are instances as
//     all others.
//
// Example:
//
//	if s := DeploymentStrategy(job, group); s != nil { ... }

package model

import (
	"maps"
	"slices"
	"time"

	"github.com/steppe-project/steppe/model/feature"
)

// DeploymentLevel is the feature level that deployments came with.
const DeploymentLevel = feature.Deployments

// DeploymentLevel is the feature level from which on updates of a job are deployments.
func (job *Job) DeploymentLevel() feature.Level {
	if job.Type == JobTypeSystem {
		return feature.SystemDeployments
	}
	return DeploymentLevel
}

// AttrHealth is the attribute of nodes whose agents say when an allocation is healthy:
// "1" for those of services, SaysAll for those of all jobs. Where an agent of an earlier
// version does not, the leader goes by what it says of the tasks.
const (
	AttrHealth      = "steppe.health"
	HealthOfAllJobs = "2"
)

// ReportsHealth tells whether an agent says when allocations of a job are healthy; says is the
// AttrHealth of its node.
func ReportsHealth(says string, job *Job) bool {
	return says == HealthOfAllJobs || says != "" && job.Type != JobTypeSystem
}

// What deployments say of themselves.
const (
	DeploymentDescRunning        = "Deployment is running"
	DeploymentDescNeedsPromotion = "Deployment is running, and waits for its canaries to be promoted"
	DeploymentDescPaused         = "Deployment is paused"
	DeploymentDescSuccessful     = "Deployment completed: all instances are of the new version, and healthy"
	DeploymentDescNewer          = "Cancelled because the job has a newer version"
	DeploymentDescStopped        = "Cancelled because the job is stopped"
	DeploymentDescUnhealthy      = "Failed because of an unhealthy allocation"
	DeploymentDescDeadline       = "Failed because a group made no progress within progress_deadline"
	DeploymentDescOperator       = "Failed because an operator said so"
)

// DeploymentStrategy is what a group's updates go by; nil when they are no deployments.
func (job *Job) DeploymentStrategy(g *TaskGroup) *UpdateStrategy {
	if job.Type != JobTypeService && job.Type != JobTypeSystem {
		return nil
	}
	u := g.Update
	if u == nil {
		u = job.Update
	}
	if u == nil || u.MaxParallel <= 0 {
		return nil
	}
	return u
}

// NeedsDeployment tells whether a job asks for what only deployments bring.
func (job *Job) NeedsDeployment() bool {
	usual := NewUpdateStrategy()
	for _, g := range job.TaskGroups {
		if g == nil {
			continue
		}
		u := job.DeploymentStrategy(g)
		if u == nil {
			continue
		}
		if u.Canary > 0 || u.AutoRevert || u.AutoPromote || u.HealthCheck == HealthCheckManual ||
			u.HealthyDeadline != usual.HealthyDeadline || u.ProgressDeadline != usual.ProgressDeadline {
			return true
		}
	}
	return false
}

// HealthCheckManual is the health_check that leaves the word to an operator.
const HealthCheckManual = "manual"

// NewDeployment is the deployment of a job's version; nil when no group of it is deployed. waits
// tells which groups begin with canaries.
func NewDeployment(id string, job *Job, now time.Time, waits func(g *TaskGroup) bool) *Deployment {
	d := &Deployment{
		ID: id, Namespace: job.Namespace, JobID: job.ID, JobVersion: job.Version, JobModifyIndex: job.ModifyIndex,
		JobSpecModifyIndex: job.JobModifyIndex, JobCreateIndex: job.CreateIndex, Status: DeploymentRunning,
		TaskGroups: make(map[string]*DeploymentState), CreateTime: now.UnixNano(), ModifyTime: now.UnixNano(),
	}
	for _, g := range job.TaskGroups {
		u := job.DeploymentStrategy(g)
		if u == nil || g.Count <= 0 {
			continue
		}
		s := &DeploymentState{
			AutoRevert: u.AutoRevert, AutoPromote: u.AutoPromote, ProgressDeadline: u.ProgressDeadline, DesiredTotal: g.Count,
		}
		if u.Canary > 0 && waits(g) {
			s.DesiredCanaries = min(u.Canary, g.Count)
		}
		if job.Type == JobTypeSystem && s.ProgressDeadline > 0 {
			s.ProgressDeadline += u.Stagger // the next step may have to wait for that
		}
		s.Progressed(now)
		d.TaskGroups[g.Name] = s
	}
	if len(d.TaskGroups) == 0 {
		return nil
	}
	d.StatusDescription = d.Describe()
	return d
}

// Progressed gives a group its progress_deadline anew.
func (s *DeploymentState) Progressed(now time.Time) {
	s.RequireProgressBy = time.Time{}
	if s.ProgressDeadline > 0 {
		s.RequireProgressBy = now.Add(s.ProgressDeadline).UTC()
	}
}

// Active tells whether a deployment has not ended.
func (d *Deployment) Active() bool {
	return d != nil && (d.Status == DeploymentRunning || d.Status == DeploymentPaused)
}

// IsOf tells whether a deployment is of a job's present version.
func (d *Deployment) IsOf(job *Job) bool {
	return d != nil && job != nil && d.JobVersion == job.Version && d.JobCreateIndex == job.CreateIndex
}

// NeedsPromotion tells whether a group has canaries that are not promoted.
func (s *DeploymentState) NeedsPromotion() bool { return s.DesiredCanaries > 0 && !s.Promoted }

// GroupNames are the names of a deployment's groups, in order.
func (d *Deployment) GroupNames() []string { return slices.Sorted(maps.Keys(d.TaskGroups)) }

// UnpromotedGroups are the groups that wait for a promotion.
func (d *Deployment) UnpromotedGroups() []string {
	return slices.DeleteFunc(d.GroupNames(), func(g string) bool { return !d.TaskGroups[g].NeedsPromotion() })
}

// Describe is what an active deployment says of itself.
func (d *Deployment) Describe() string {
	switch {
	case d.Status == DeploymentPaused:
		return DeploymentDescPaused
	case len(d.UnpromotedGroups()) > 0:
		return DeploymentDescNeedsPromotion
	}
	return DeploymentDescRunning
}

// Copy is a deployment that may be changed.
func (d *Deployment) Copy() *Deployment {
	next := *d
	next.TaskGroups = make(map[string]*DeploymentState, len(d.TaskGroups))
	for name, s := range d.TaskGroups {
		own := *s
		own.PlacedCanaries = slices.Clone(s.PlacedCanaries)
		next.TaskGroups[name] = &own
	}
	return &next
}

// Healthy and Unhealthy are what was said of an allocation's health; neither, as long
// as nothing was.
func (a *Allocation) Healthy() bool {
	return said(a) && *a.DeploymentStatus.Healthy && a.ClientStatus != ClientUnknown
}

// Unhealthy is the other word; see Healthy.
func (a *Allocation) Unhealthy() bool { return said(a) && !*a.DeploymentStatus.Healthy }

func said(a *Allocation) bool {
	return a.DeploymentStatus != nil && a.DeploymentStatus.Healthy != nil
}

// IsCanary tells whether an allocation is a canary that was not promoted.
func (a *Allocation) IsCanary() bool { return a.DeploymentStatus != nil && a.DeploymentStatus.Canary }

// HealthyCanaries counts the canaries of a group that are to run, and do well.
func (s *DeploymentState) HealthyCanaries(alloc func(id string) *Allocation) int {
	n := 0
	for _, id := range s.PlacedCanaries {
		if a := alloc(id); a != nil && !a.Terminal() && a.Healthy() {
			n++
		}
	}
	return n
}

// RolledOut tells whether all instances of a group are of the new version, and to run.
func (s *DeploymentState) RolledOut() bool {
	return !s.NeedsPromotion() && s.LiveAllocs >= s.DesiredTotal
}

// Done tells whether they are healthy, too.
func (s *DeploymentState) Done() bool {
	return !s.NeedsPromotion() && s.HealthyAllocs >= s.DesiredTotal
}

package fsm

import (
	"slices"
	"sort"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/tenancy"
)

// The count of an autoscaled group belongs to the job, and not to one of its versions. It changes in the jobs table
// only, and JobModifyIndex stays. So scaling adds nothing to the history, updates no instance, and lets a deployment
// go on. A stored version has the count that the group had when it was registered.

// descScaledToZero is the status description of a deployment that scaling has left with no instances to deploy.
const descScaledToZero = "Cancelled because the job was scaled to no instances"

// withCount returns a copy of a job with one group's count changed.
func withCount(job *model.Job, group string, count int) *model.Job {
	next := *job
	next.TaskGroups = slices.Clone(job.TaskGroups)
	for i, g := range job.TaskGroups {
		if g.Name == group {
			changed := *g
			changed.Count = count
			next.TaskGroups[i] = &changed
		}
	}
	return &next
}

// putCount stores a job whose autoscaled group has a new count.
func (x *tx) putCount(job *model.Job) {
	job.ModifyIndex = x.index
	x.Put(job)
	x.updateRoutes(job) // a request must not wake a group whose count is 0
	now := x.currentDeployment(job)
	if !now.Active() {
		return
	}
	next := now.Copy()
	if x.shrinkDeployment(next, job) {
		x.putDeployment(next)
	}
}

// deploymentSize returns how many instances of a group a deployment of the job has to cover.
func (x *tx) deploymentSize(job *model.Job, group string) int {
	d := model.NewDeployment("", job, x.now(), func(*model.TaskGroup) bool { return false })
	d = d.WithoutPartitioned(job, x.AllocsByJob(job.Namespace, job.ID))
	if d == nil || d.TaskGroups[group] == nil {
		return 0
	}
	return d.TaskGroups[group].DesiredTotal
}

// shrinkDeployment keeps a deployment from waiting for instances that autoscaling has removed. It modifies d, and
// reports whether it did.
func (x *tx) shrinkDeployment(d *model.Deployment, job *model.Job) bool {
	changed := false
	for _, g := range job.TaskGroups {
		s := d.TaskGroups[g.Name]
		if s == nil || !g.Autoscaled() {
			continue
		}
		size := x.deploymentSize(job, g.Name)
		changed = changed || size < s.DesiredTotal
		s.DesiredTotal = min(s.DesiredTotal, size)
	}
	if changed && d.HasNoNodes() {
		d.Status = model.DeploymentCancelled
		d.StatusDescription = descScaledToZero
	}
	return changed
}

// growDeployment adds instances requested by autoscaling to the running deployment, but only once they are placed. Otherwise an
// instance that cannot be placed would fail the deployment and revert a good version. Instances placed with the old version, as
// happens while canaries await promotion, count too, because they will be replaced.
func (p *planApply) growDeployment(g *model.PlanGroup) {
	job := p.tx.Job(p.plan.Namespace, p.plan.JobID)
	if !job.Group(g.TaskGroup).Autoscaled() {
		return
	}
	d := p.tx.currentDeployment(job)
	if !d.Active() {
		return
	}
	placed := 0
	for _, pl := range g.Placements {
		if p.tx.Alloc(pl.ID) != nil {
			placed = max(placed, pl.Index+1)
		}
	}
	count := min(placed, job.Group(g.TaskGroup).Count)
	size := p.tx.deploymentSize(withCount(job, g.TaskGroup, count), g.TaskGroup)
	if s := d.TaskGroups[g.TaskGroup]; s != nil && size > s.DesiredTotal {
		s = p.tally.row(d.ID).TaskGroups[g.TaskGroup]
		s.DesiredTotal = max(s.DesiredTotal, size)
	}
}

// withAutoscaledCounts returns the older job version to, with the current counts of its autoscaled groups, because a revert
// does not change the load. to may be nil.
func withAutoscaledCounts(to, now *model.Job) *model.Job {
	if to == nil {
		return nil
	}
	for _, g := range to.TaskGroups {
		if present := now.Group(g.Name); present != nil && g.Autoscaled() {
			to = withCount(to, g.Name, g.ClampCount(present.Count))
		}
	}
	return to
}

// withoutShrinking returns the older job version to, with each currently autoscaled group at no less than its current count. A
// revert that turns autoscaling off must not remove instances that the load needs. to may be nil.
func withoutShrinking(to, now *model.Job) *model.Job {
	for _, present := range now.TaskGroups {
		if g := to.Group(present.Name); g != nil && g.Gang == nil && present.Autoscaled() && present.Count > g.Count {
			to = withCount(to, g.Name, g.ClampCount(present.Count))
		}
	}
	return to
}

// CountWithinQuota returns the highest count, from a group's present one up to wanted, that the job's quota allows.
// If that is less than wanted, it also returns the quota's name.
func CountWithinQuota(s *state.Snapshot, job *model.Job, group string, wanted int) (count int, limitedBy string) {
	ns := s.Namespace(job.Namespace)
	if ns == nil || ns.Quota == "" {
		return wanted, ""
	}
	quota := s.Quota(ns.Quota)
	if quota == nil || quota.Limit(job.Region) == nil {
		return wanted, ""
	}
	facts := &quotaFacts{s, true}
	others := quotaUse(s, quota.Name, job.Region, model.NamespacedID{Namespace: job.Namespace, ID: job.ID})
	ask := tenancy.Ask{Facts: facts, Others: others, Before: tenancy.Demand(job, facts)}
	present := job.Group(group).Count
	count = present + sort.Search(wanted-present, func(more int) bool {
		ask.Job = withCount(job, group, present+more+1)
		ask.Job.Status = model.JobStatusPending // a dead job would not count against the quota
		return quota.Check(ask) != nil
	})
	if count < wanted {
		return count, quota.Name
	}
	return count, ""
}

package advice

import (
	"fmt"
	"slices"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/insight"
	"github.com/steppe-project/steppe/sched"
	"github.com/steppe-project/steppe/sched/reconcile"
)

// Stuck returns, by name, the groups that a failed deployment keeps from reaching the job's current version, each
// with the number of affected instances and what to do. The scheduler does not report them, because it has no work
// to do for them.
func Stuck(s State, job *model.Job, env sched.Env) map[string]*model.AllocationMetric {
	if !failedUpdate(env.Deployment, job) {
		return nil
	}
	d := newDecision(s, job, env)
	out := make(map[string]*model.AllocationMetric)
	for _, g := range job.TaskGroups {
		older := d.older(g)
		missing, _ := d.heldBack(g, d.tally(g))
		if older+missing == 0 {
			continue
		}
		out[g.Name] = &model.AllocationMetric{CoalescedFailures: older + missing - 1, Waits: []string{fmt.Sprintf(
			"waits, as the deployment of version %d has failed: instances of an older version: %d, missing: %d. "+
				"To run the same job again does nothing: change it, or take it back with steppe job revert %s VERSION",
			job.Version, older, missing, job.ID)}}
	}
	return out
}

// failedUpdate reports whether dep is the deployment of the job's current version and has failed.
func failedUpdate(dep *model.Deployment, job *model.Job) bool {
	return dep.IsOf(job) && dep.Status == model.DeploymentFailed
}

// older returns how many instances a failed deployment has left on an older version.
func (d *decision) older(g *model.TaskGroup) int {
	if !failedUpdate(d.env.Deployment, d.job) {
		return 0
	}
	return seq.Count(slices.Values(d.allocs[g.Name]), d.outdated)
}

// outdated reports whether an instance must be replaced to run the current job version.
func (d *decision) outdated(a *model.Allocation) bool {
	return a.JobVersion != d.job.Version && reconcile.Changed(a.Job, d.job, a.TaskGroup)
}

// heldBack returns how many instances are not started because the deployment is halted, and why. A halted
// deployment places no new instances next to older ones.
func (d *decision) heldBack(g *model.TaskGroup, out *insight.Group) (n int, why string) {
	dep := d.env.Deployment
	if d.job.Type != model.JobTypeService || !dep.IsOf(d.job) || dep.TaskGroups[g.Name] == nil || len(out.Waits) > 0 {
		return 0, ""
	}
	n = g.Count - out.Live - out.Waiting - out.Missing
	for _, a := range d.state.AllocsByJob(d.job.Namespace, d.job.ID) {
		if a.TaskGroup == g.Name && !a.ServerTerminal() && a.NextAllocation == "" && (a.ClientTerminal() || a.ClientStatus == model.ClientUnknown) {
			n-- // ended and disconnected instances are reported elsewhere
		}
	}
	switch {
	case n <= 0:
	case dep.Status == model.DeploymentFailed:
		return n, fmt.Sprintf("waits with %d, as the deployment of version %d has failed: "+
			"change the job and run it again, or take it back with steppe job revert %s VERSION", n, dep.JobVersion, d.job.ID)
	case dep.Status == model.DeploymentPaused:
		return n, fmt.Sprintf("waits with %d, as the deployment is paused: steppe job resume %s", n, d.job.ID)
	case dep.TaskGroups[g.Name].NeedsPromotion():
		return n, fmt.Sprintf("waits with %d until the canaries are promoted: steppe job promote %s", n, d.job.ID)
	}
	return 0, ""
}

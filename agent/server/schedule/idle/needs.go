package idle

import (
	"fmt"
	"slices"
	"time"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/autoscale"
	"github.com/steppe-project/steppe/model/links"
	"github.com/steppe-project/steppe/model/routing"
)

// candidates returns the groups that are allowed to become idle, or already are.
func candidates(snap *state.Snapshot) map[routing.Group]*model.TaskGroup {
	out := map[routing.Group]*model.TaskGroup{}
	for e := range snap.IdlingRoutes() {
		out[routing.Group{Namespace: e.Namespace, JobID: e.JobID, Name: e.IdleGroup}] = snap.Job(e.Namespace, e.JobID).Group(e.IdleGroup)
	}
	return out
}

// neededBy returns the groups that must keep running even without requests, each with the reason. Other jobs and forward
// authentication connect to a group directly instead of through its routes, so they could not wake it. The reasons reveal no
// names from other namespaces.
func neededBy(snap *state.Snapshot, groups map[routing.Group]*model.TaskGroup, now time.Time) map[routing.Group]string {
	out := map[routing.Group]string{}
	for key, g := range groups {
		job := snap.Job(key.Namespace, key.JobID)
		for _, l := range links.To(snap, job) {
			switch user := l.From; {
			case !user.IsWanted() || user.Job.Status == model.JobStatusDead || !slices.Contains(l.GroupsIn(job), g):
			case l.Source == links.ForwardAuth:
				out[key] = fmt.Sprintf("its service %s authenticates the requests of a route", l.Service)
			case l.Orders() && !user.Job.IsIdle(user.Group.Name):
				out[key] = "another group depends on it"
			}
		}
		if g.Scaling.Automatic() && g.Scaling.Enabled {
			if s := autoscale.Scheduled(g.Scaling, now); s != nil && s.Min > 0 {
				out[key] = fmt.Sprintf("its schedule asks for a minimum from %s to %s", s.From, s.To)
			}
		}
	}
	return out
}

// deploying reports whether an update of a group is under way, or has failed and left older instances running. If such a group
// were stopped as idle, it would restart with the failed version.
func deploying(snap *state.Snapshot, job *model.Job, group string) bool {
	older := func(a *model.Allocation) bool {
		return a.TaskGroup == group && !a.Terminal() && a.JobVersion != job.Version
	}
	return seq.Any(snap.DeploymentsByJob(job.Namespace, job.ID), func(d *model.Deployment) bool {
		failed := d.IsOf(job) && d.Status == model.DeploymentFailed
		return d.TaskGroups[group] != nil && (d.Active() || failed && seq.Any(snap.AllocsByJob(job.Namespace, job.ID), older))
	})
}

// awaitsScheduler reports whether a job has changed so recently that its deployment may not exist yet.
func awaitsScheduler(snap *state.Snapshot, job *model.Job) bool {
	return seq.Any(snap.EvalsByJob(job.Namespace, job.ID), func(e *model.Evaluation) bool {
		return e.Status == model.EvalPending && e.CreateIndex == job.JobModifyIndex
	})
}

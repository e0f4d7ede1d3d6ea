package proposal

import (
	"cmp"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// CheckScaling returns an error if a group cannot be scaled to a count now. The group's bounds and the quota are checked later,
// by the state machine.
func CheckScaling(snap *state.Snapshot, job *model.Job, group string, count int) error {
	if err := scalable(snap, job, group, count); err != nil {
		return err
	}
	g := job.Group(group)
	if g.ReplicatesItself() && !g.BudgetKeepsMajority(count) {
		return model.Errorf(model.CodeConflict, "with %d members, the disruption_budget of group %q would let a majority stop: change both in its file",
			count, group)
	}
	return cmp.Or(g.CheckMembers(count), checkScaledSize(job, group, count))
}

// checkScaledSize refuses a count that makes the job too large. Scaling down is always allowed.
func checkScaledSize(job *model.Job, group string, count int) error {
	if count <= job.Counts()[group] {
		return nil
	}
	scaled := &model.Job{}
	for _, g := range job.TaskGroups {
		if g.Name == group {
			g = &model.TaskGroup{Count: count}
		}
		scaled.TaskGroups = append(scaled.TaskGroups, g)
	}
	return scaled.CheckSize()
}

// scalable refuses a new count that would override an operator's decision on a deployment. Scaling creates a new job version,
// whose deployment would replace canaries that await promotion, or resume a rollout that was paused or failed. Autoscalers
// recognize the refusal by the start of its message, and retry. An autoscaled group may always grow, because scaling it creates
// no new job version: the added instances run the same version as the existing ones.
func scalable(snap *state.Snapshot, job *model.Job, group string, count int) error {
	const blocked = "job scaling blocked due to active deployment"
	var last *model.Deployment
	for d := range snap.DeploymentsByJob(job.Namespace, job.ID) {
		if d.IsOf(job) {
			last = d
		}
	}
	g := job.Group(group)
	harmless := g != nil && (count == g.Count || count > g.Count && g.Autoscaled())
	switch {
	case last == nil || harmless || job.Stop:
		return nil
	case last.Status == model.DeploymentPaused:
		return model.Errorf(model.CodeInvalid, "%s: it is paused; steppe job resume %s continues it, steppe job revert %s VERSION rolls it back",
			blocked, job.ID, job.ID)
	case last.Active() && len(last.UnpromotedGroups()) > 0:
		return model.Errorf(model.CodeInvalid, "%s: its canaries wait; steppe job promote %s continues it, steppe job revert %s VERSION rolls it back",
			blocked, job.ID, job.ID)
	case last.StatusDescription == model.DeploymentDescOperator && behind(snap, job):
		return model.Errorf(model.CodeInvalid, "job scaling blocked: an operator failed the deployment of version %d, and it would begin again; "+
			"roll it back first, with steppe job revert %s VERSION", job.Version, job.ID)
	}
	return nil
}

// behind reports whether any instance of the job still runs an older version.
func behind(snap *state.Snapshot, job *model.Job) bool {
	return seq.Any(snap.AllocsByJob(job.Namespace, job.ID), func(a *model.Allocation) bool {
		return !a.Terminal() && a.JobVersion != job.Version
	})
}

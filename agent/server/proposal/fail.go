package proposal

import (
	"slices"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/fsm/state/message"
	"github.com/steppe-project/steppe/model"
)

// Fail returns the command that fails a deployment. With auto_revert it also reverts the job, unless the job was
// only scaled: the user wanted different counts, and there is no bad version to undo.
func Fail(snap *state.Snapshot, d *model.Deployment, why string, eval *model.Evaluation) *fsm.DeploymentStatus {
	c := &fsm.DeploymentStatus{ID: d.ID, Status: model.DeploymentFailed, Description: why, Eval: eval}
	job := snap.Job(d.Namespace, d.JobID)
	if d.AutoReverts() && (scaled(snap, job) || provenAndAutoscaled(job)) {
		c.Description += ": the counts stay, as nothing else has changed since the newest stable version"
		return c
	}
	c.RevertID = ID("revert of deployment", d.ID)
	return c
}

// WouldRevert reports whether the failure of a deployment would bring another version of its job back.
func WouldRevert(snap *state.Snapshot, d *model.Deployment) bool {
	job := snap.Job(d.Namespace, d.JobID)
	stable := job.StableBefore(snap.JobVersions(job.Namespace, job.ID))
	return d.AutoReverts() && stable != nil && !provenAndAutoscaled(job) && !message.SameButCounts(stable, job)
}

// provenAndAutoscaled reports whether a job has an autoscaled group and its version is already marked stable. A stable version
// can be deployed again: when it scales up from zero after its earlier allocations and deployment were garbage collected.
func provenAndAutoscaled(job *model.Job) bool {
	return job != nil && job.Stable && slices.ContainsFunc(job.TaskGroups, (*model.TaskGroup).Autoscaled)
}

// scaled reports whether a job differs from its newest stable version in group counts only.
func scaled(snap *state.Snapshot, job *model.Job) bool {
	if job == nil {
		return false
	}
	stable := job.StableBefore(snap.JobVersions(job.Namespace, job.ID))
	if stable == nil || len(stable.TaskGroups) != len(job.TaskGroups) {
		return false
	}
	counts := *stable
	other := false
	counts.TaskGroups = make([]*model.TaskGroup, len(stable.TaskGroups))
	for i, g := range stable.TaskGroups {
		next := *g
		next.Count = job.TaskGroups[i].Count
		counts.TaskGroups[i] = &next
		other = other || next.Count != g.Count
	}
	same, err := message.SameSpec(&counts, job)
	return other && same && err == nil
}

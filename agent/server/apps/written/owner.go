package written

import (
	"slices"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

// This file tells a job's layers from those of a deleted job of the same name. A job that comes out of the trash gets a new
// CreateIndex, and only its versions and releases remember the earlier one.

// belongs reports whether a layer is known to be of the present job of its name. Only such a layer is shown, or handed on.
func belongs(snap *state.Snapshot, namespace string, l *apps.Layer) bool {
	if !mayBelong(snap, namespace, l.JobID, l.JobIndex) {
		return false
	}
	job := snap.Job(namespace, l.JobID)
	provesIt := func(v *model.Job) bool {
		return v.CreateIndex == l.JobIndex || v.JobModifyIndex == l.JobIndex || v.JobModifyIndex == l.VersionIndex
	}
	if provesIt(job) || slices.ContainsFunc(slices.Collect(snap.JobVersions(namespace, job.ID)), provesIt) {
		return true
	}
	return slices.ContainsFunc(snap.Releases(namespace, apps.NameOf(job)), func(r *apps.Record) bool {
		return r.Job(job.ID) != nil && provesIt(r.Job(job.ID))
	})
}

// mayBelong reports whether nothing shows a layer to be of a deleted job. Such a layer is not erased early.
func mayBelong(snap *state.Snapshot, namespace, jobID string, jobIndex uint64) bool {
	job := snap.Job(namespace, jobID)
	if job == nil || job.CreateIndex == jobIndex {
		return job != nil
	}
	for _, r := range snap.Releases(namespace, apps.NameOf(job)) { // they reach further back than versions, and keep their CreateIndex
		if first := r.Job(jobID); first != nil {
			if jobIndex < first.CreateIndex && first.CreateIndex < job.CreateIndex {
				return false
			}
			break
		}
	}
	return wasCreatedAt(slices.Collect(snap.JobVersions(namespace, jobID)), jobIndex)
}

// wasCreatedAt reports whether an index is the CreateIndex of a job, or may have been before the job came out of the trash. It then
// has versions from before its own creation.
func wasCreatedAt(versions []*model.Job, index uint64) bool {
	beganLater := func(v *model.Job) bool { return v.Version == 0 && index < v.JobModifyIndex }
	return !slices.ContainsFunc(versions, beganLater) && slices.ContainsFunc(versions, func(v *model.Job) bool {
		return index == v.CreateIndex || index <= v.JobModifyIndex && v.JobModifyIndex < v.CreateIndex
	})
}

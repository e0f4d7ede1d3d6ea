package model

import (
	"iter"
	"slices"
)

// AutoReverts tells whether the job goes back when the deployment fails.
func (d *Deployment) AutoReverts() bool {
	return slices.ContainsFunc(d.GroupNames(), func(g string) bool { return d.TaskGroups[g].AutoRevert })
}

// StableBefore is the newest stable version that is older than a job's present one; nil for
// none. The versions come newest first.
func (job *Job) StableBefore(versions iter.Seq[*Job]) *Job {
	for v := range versions {
		if v.Stable && v.Version < job.Version && !v.Stop {
			return v
		}
	}
	return nil
}

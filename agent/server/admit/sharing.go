package admit

import (
	"cmp"
	"slices"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/verdict"
)

// checkSharing refuses a job that newly writes to a volume by its plain name, if another job writes to that too. In a file for Nomad,
// such a name is a directory of the task's own. For Compose and docker run it is a shared volume, so their jobs mean that.
func checkSharing(snap *state.Snapshot, job, now *model.Job) error {
	if verdict.IsCompose(job) || job.Meta[apps.MetaSharesVolumes] == "true" {
		return nil
	}
	for _, name := range writtenByName(job) {
		if now != nil && slices.Contains(writtenByName(now), name) {
			continue
		}
		shares := func(other *model.Job) bool {
			return originOf(other) != originOf(job) && writesTo(other, name)
		}
		if other := seq.Find(snap.JobsMounting(job.Namespace, name), shares); other != nil {
			return model.Errorf(model.CodeConflict, "job %q writes to the volume %q already: for data of its own, give job %q another name for it. "+
				"To share it, mount it with a volume block", other.ID, name, job.ID)
		}
	}
	return nil
}

// originOf returns the job whose data a job uses by design: that of which it is a launch, a cron job or a release command.
func originOf(job *model.Job) string {
	if job.ActsFor != nil {
		return job.ActsFor.Job
	}
	return cmp.Or(job.ParentID, job.ID)
}

func writtenByName(job *model.Job) (names []string) {
	for _, u := range apps.Units(job) {
		for _, r := range u.Task.NamedVolumes() {
			if !r.ReadOnly {
				seq.AddOnce(&names, r.Source)
			}
		}
	}
	return names
}

func writesTo(job *model.Job, volume string) bool {
	return slices.ContainsFunc(job.TaskGroups, func(g *model.TaskGroup) bool {
		return slices.ContainsFunc(g.VolumeRequests(), func(r *model.VolumeRequest) bool { return r.Source == volume && !r.ReadOnly })
	})
}

package fsm

import (
	"slices"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/trash"
)

func (c *RegisterJob) needsNewestLevel() bool { return c.Job.NeedsNewestLevel() }

// joinsLate reports whether a member that gets a new volume has to join the others, instead of founding the group with them.
func (x *tx) joinsLate(job *model.Job, g *model.TaskGroup, index int) bool {
	name := model.AllocName(job.ID, g.Name, index)
	ranBefore := seq.Any(x.AllocsByJob(job.Namespace, job.ID), func(a *model.Allocation) bool { return a.Name == name })
	wasComplete := seq.Any(x.JobVersions(job.Namespace, job.ID), func(v *model.Job) bool { return v.Stable && v.Group(g.Name) != nil })
	isOlder := func(v *model.HostVolume) bool { return v.CreateIndex < x.index }
	for other := range g.Count { // if all volumes are new, somebody has begun afresh
		for _, r := range g.VolumeRequests() {
			if other != index && r.PerAlloc && slices.ContainsFunc(x.VolumesNamed(job.Namespace, r.SourceFor(other)), isOlder) {
				return ranBefore || wasComplete
			}
		}
	}
	return false
}

// DropLinks removes uses, offer and self_replicating from every copy of a job, because the previous release does not know them.
// No value.
type DropLinks struct{}

func (*DropLinks) needsNewestLevel() bool { return true }

func (*DropLinks) apply(x *tx) (result, error) {
	for _, job := range slices.Collect(x.Jobs(state.Range{})) {
		for _, v := range slices.Collect(seq.Filter(x.JobVersions(job.Namespace, job.ID), (*model.Job).NeedsNewestLevel)) {
			x.changeVersion(v, func(j *model.Job) { *j = *j.ForPreviousLevel() })
		}
	}
	for _, a := range slices.Collect(seq.Filter(x.Allocs(state.Range{}), func(a *model.Allocation) bool { return a.Job.NeedsNewestLevel() })) {
		next := *a
		next.Job = a.Job.ForPreviousLevel()
		x.Put(&next)
	}
	for _, v := range slices.Collect(seq.Filter(x.Volumes(state.Range{}), func(v *model.HostVolume) bool { return v.Replacement })) {
		next := *v
		next.Replacement = false
		x.Put(&next)
	}
	x.dropLinksOfApps()
	x.dropLinksInTrash()
	return nil, nil
}

func hasLinks(v trash.JobVersion) bool { return v.Job.NeedsNewestLevel() }

func withoutLinks(v trash.JobVersion) trash.JobVersion {
	v.Job = v.Job.ForPreviousLevel()
	return v
}

func (x *tx) dropLinksInTrash() {
	for _, item := range slices.Collect(x.Trash(model.AllNamespaces)) {
		if slices.ContainsFunc(item.Jobs, hasLinks) {
			next := *item
			next.Jobs = seq.Map(item.Jobs, withoutLinks)
			x.Put(&next)
		}
	}
}

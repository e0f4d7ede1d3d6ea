package reconcile

import (
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/replace"
)

// Changed reports whether moving a group from one job version to another is a destructive update; see replace.Needed.
// Another size of a CSI volume is none: the leader expands the volume while it is in use, and it never shrinks.
func Changed(from, to *model.Job, group string) bool {
	return replace.Needed(withSizesOf(from, to, group), to, group)
}

// withSizesOf returns the job from, or a copy in which a group's CSI volumes have the sizes of the job to.
func withSizesOf(from, to *model.Job, group string) *model.Job {
	if from == nil || to == nil || from.Group(group) == nil || to.Group(group) == nil {
		return from
	}
	resized := from
	for name, next := range to.Group(group).Volumes {
		if now := from.Group(group).Volumes[name]; now != nil && next != nil && now.IsCSI() && next.SizeMB != now.SizeMB {
			resized = resized.Copy()
			resized.Group(group).Volumes[name].SizeMB = next.SizeMB
		}
	}
	return resized
}

// Find returns a job's group by name, or nil.
func Find(j *model.Job, group string) *model.TaskGroup { return j.Group(group) }

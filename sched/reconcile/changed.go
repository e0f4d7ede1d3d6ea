package reconcile

import (
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/replace"
)

// Changed reports whether moving a group from one job version to another is a destructive update; see replace.Needed.
// A larger size of a CSI volume is none, because the leader expands the volume while it is in use.
func Changed(from, to *model.Job, group string) bool {
	return replace.Needed(withLargerSizes(from, to, group), to, group)
}

// withLargerSizes returns the job from, or a copy in which a group's CSI volumes have the larger sizes of the job to.
func withLargerSizes(from, to *model.Job, group string) *model.Job {
	if from == nil || to == nil || from.Group(group) == nil || to.Group(group) == nil {
		return from
	}
	grown := from
	for name, next := range to.Group(group).Volumes {
		if now := from.Group(group).Volumes[name]; now != nil && next != nil && now.IsCSI() && next.SizeMB > now.SizeMB {
			grown = grown.Copy()
			grown.Group(group).Volumes[name].SizeMB = next.SizeMB
		}
	}
	return grown
}

// Find returns a job's group by name, or nil.
func Find(j *model.Job, group string) *model.TaskGroup { return j.Group(group) }

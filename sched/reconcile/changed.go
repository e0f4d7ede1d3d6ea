package reconcile

import (
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/replace"
)

// Changed reports whether moving a group from one job version to another is a destructive update; see replace.Needed.
func Changed(from, to *model.Job, group string) bool { return replace.Needed(from, to, group) }

// Find returns a job's group by name, or nil.
func Find(j *model.Job, group string) *model.TaskGroup { return j.Group(group) }

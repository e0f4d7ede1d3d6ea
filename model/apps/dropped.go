package apps

import (
	"slices"

	"github.com/steppe-project/steppe/model"
)

// DroppedSettings describes the changes of settings that are lost when a job goes back to an earlier version. The value of a
// secret is not in the job, so a change of that alone is not among them.
func DroppedSettings(job, earlier *model.Job) (dropped []string) {
	for _, s := range job.Settings {
		now, exists := UnitOf(job, s.Group, s.Task)
		then, existed := UnitOf(earlier, s.Group, s.Task)
		if !exists || !existed {
			continue
		}
		switch was := then.Setting(s.Kind, s.Name); {
		case was != nil && was.Database == s.Database && then.get(was) == now.get(s):
		case s.Database != "":
			dropped = append(dropped, "access to the database "+s.Database)
		default:
			dropped = append(dropped, Describe(s))
		}
	}
	for _, s := range earlier.Settings {
		if now, exists := UnitOf(job, s.Group, s.Task); exists && s.Kind != KindImage && now.Setting(s.Kind, s.Name) == nil {
			dropped = append(dropped, "the removal of "+Describe(s))
		}
	}
	return slices.Compact(dropped)
}

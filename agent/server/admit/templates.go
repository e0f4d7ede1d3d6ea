package admit

import (
	"github.com/steppe-project/steppe/fsm/state/message"
	"github.com/steppe-project/steppe/model"
)

// withoutNeedlessRun keeps error_on_missing_key = false in a job that runs once, if leaving it out is the only change. A new version
// would run the job again, and it may be a migration.
func withoutNeedlessRun(job, now *model.Job) *model.Job {
	if now == nil || !job.RunsToCompletion() || job.Periodic != nil || job.ParameterizedJob != nil {
		return job
	}
	kept := job.Copy()
	before, after := templatesOf(now), templatesOf(kept)
	if len(before) != len(after) {
		return job
	}
	for i, t := range before {
		if after[i].ErrMissingKey == nil && t.ErrMissingKey != nil && !*t.ErrMissingKey {
			after[i].ErrMissingKey = new(false)
		}
	}
	if message.SameButCounts(kept, now) {
		return kept
	}
	return job
}

func templatesOf(job *model.Job) (all []*model.Template) {
	for _, g := range job.TaskGroups {
		for _, t := range g.Tasks {
			all = append(all, t.Templates...)
		}
	}
	return all
}

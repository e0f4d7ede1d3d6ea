package standing

import (
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// OpenChange is a change of variables that has reached a task's templates, after which the task has not yet become
// healthy.
type OpenChange struct {
	*model.TemplateChange
	Alloc *model.AllocListStub
	Task  string
}

// OpenChanges lists the unconfirmed changes of variables in the newest allocation of each of the job's instances.
func OpenChanges(job *model.Job, allocs []*model.AllocListStub) []OpenChange {
	// a replacement inherits the change, but shows it only after its first report
	reported := seq.Select(allocs, func(a *model.AllocListStub) bool { return len(a.TaskStates) > 0 })
	var out []OpenChange
	for _, a := range Newest(reported) {
		if job.Stop || !Wanted(job, a) || job.Type == model.JobTypeSystem && a.DesiredStatus != model.DesiredRun {
			continue
		}
		for _, task := range seq.SortedKeys(a.TaskStates) {
			if state := a.TaskStates[task]; state != nil && state.TemplateChange != nil {
				out = append(out, OpenChange{state.TemplateChange, a, task})
			}
		}
	}
	return out
}

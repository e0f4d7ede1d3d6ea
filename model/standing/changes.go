package standing

import (
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// OpenChange is a variable update that was rendered into a task's templates, and since which the task has not become healthy yet.
type OpenChange struct {
	*model.TemplateChange
	Alloc *model.AllocListStub
	Task  string
}

// OpenChanges lists the variable updates after which a task has not become healthy yet. It looks at the newest allocation of
// each of the job's instances.
func OpenChanges(job *model.Job, allocs []*model.AllocListStub) []OpenChange {
	// skip allocations that have not reported yet: they do not show the change that they inherit from their predecessor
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

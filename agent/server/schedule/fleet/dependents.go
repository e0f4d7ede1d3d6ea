package fleet

import (
	"slices"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// StoppingDependents returns the allocations of the stopped or purged jobs that depend on such a job of their app, directly or not.
// It is nil for a job that is not stopping, and for one in a cycle, which instances of different versions can form.
func (b *Basis) StoppingDependents(namespace, id string) (dependents []*model.Allocation) {
	isStopped := func(id string) bool {
		job := b.Snapshot.Job(namespace, id)
		return job == nil || job.Stop
	}
	if !isStopped(id) {
		return nil
	}
	running := seq.Find(b.Snapshot.AllocsByJob(namespace, id), func(a *model.Allocation) bool { return !a.Terminal() && a.Job != nil })
	if running == nil || running.Job.Meta[model.MetaSet] == "" {
		return nil
	}
	byTarget := map[string][]*model.Allocation{}
	for a := range b.Snapshot.AllocsIn(namespace) {
		sameApp := a.Job != nil && a.Job.Meta[model.MetaSet] == running.Job.Meta[model.MetaSet]
		if !sameApp || a.Job.Group(a.TaskGroup) == nil || !isStopped(a.JobID) {
			continue
		}
		for _, d := range a.Job.DependenciesOf(a.Job.Group(a.TaskGroup)) {
			if target := a.Job.DependencyTarget(d); target.Namespace == namespace && target.ID != a.JobID {
				byTarget[target.ID] = append(byTarget[target.ID], a)
			}
		}
	}
	for queue := []string{id}; len(queue) > 0; queue = queue[1:] {
		for _, a := range byTarget[queue[0]] {
			dependents, queue = append(dependents, a), append(queue, a.JobID)
		}
		delete(byTarget, queue[0])
	}
	if slices.ContainsFunc(dependents, func(a *model.Allocation) bool { return a.JobID == id }) {
		return nil
	}
	return dependents
}

package fleet

import (
	"maps"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/links"
)

// StoppingDependents returns the allocations of the stopped or purged jobs that start after such a job, directly or not.
// It is nil for a job that is not stopping, and for one in a circle.
func (b *Basis) StoppingDependents(namespace, id string) (dependents []*model.Allocation) {
	own := model.NamespacedID{Namespace: namespace, ID: id}
	if job := b.Snapshot.Job(namespace, id); job != nil && !job.Stop {
		return nil
	}
	running := seq.Find(b.Snapshot.AllocsByJob(namespace, id), func(a *model.Allocation) bool { return !a.Terminal() && a.Job != nil })
	if running == nil {
		return nil
	}
	purged, seen := b.purgedOfApp(running.Job), map[model.NamespacedID]bool{}
	for queue := []*model.Job{running.Job}; len(queue) > 0; queue = queue[1:] {
		users := seq.Select(purged, func(job *model.Job) bool { return links.Follows(job, queue[0]) })
		for _, l := range links.To(b.Snapshot, queue[0]) {
			if l.From.Job.Stop && links.Follows(l.From.Job, queue[0]) {
				users = append(users, l.From.Job)
			}
		}
		for _, user := range users {
			if key := (model.NamespacedID{Namespace: user.Namespace, ID: user.ID}); !seen[key] {
				seen[key] = true
				dependents, queue = append(dependents, b.AllocsByJob(key.Namespace, key.ID)...), append(queue, user)
			}
		}
	}
	if seen[own] {
		return nil
	}
	return dependents
}

// purgedOfApp returns the purged jobs of a job's app that still have allocations. No index leads to those.
func (b *Basis) purgedOfApp(job *model.Job) []*model.Job {
	set := job.Meta[model.MetaSet]
	if set == "" {
		return nil
	}
	byID := map[string]*model.Job{}
	for a := range b.Snapshot.AllocsIn(job.Namespace) {
		if a.Job != nil && a.Job.Meta[model.MetaSet] == set && b.Snapshot.Job(a.Namespace, a.JobID) == nil {
			if known := byID[a.JobID]; known == nil || a.Job.Version > known.Version {
				byID[a.JobID] = a.Job
			}
		}
	}
	return slices.SortedFunc(maps.Values(byID), func(a, b *model.Job) int { return strings.Compare(a.ID, b.ID) })
}

package fleet

import (
	"cmp"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
)

// workloadOf returns the Kubernetes workload of a job, or nil. job may be nil.
func workloadOf(snap *state.Snapshot, job *model.Job) *kube.Object {
	if job == nil {
		return nil
	}
	return snap.ObjectOfJob(job.Namespace, cmp.Or(job.ParentID, job.ID))
}

// LivePods implements place.Pods.
func (b *Basis) LivePods(namespace string) (pods []*model.Allocation) {
	for a := range b.Snapshot.AllocsIn(namespace) {
		if a.Pod != nil && !a.Terminal() && a.Job.Group(a.TaskGroup) != nil {
			pods = append(pods, a)
		}
	}
	for _, plan := range seq.Select(b.podPlans, func(plan *model.Plan) bool { return plan.Namespace == namespace }) {
		job := b.Snapshot.Job(namespace, plan.JobID)
		for _, g := range plan.Groups {
			for _, p := range g.Placements {
				if job.Group(g.TaskGroup) != nil && b.Snapshot.Alloc(p.ID) == nil {
					name := model.AllocName(job.ID, g.TaskGroup, p.Index)
					pods = append(pods, &model.Allocation{ID: p.ID, Name: name, JobID: job.ID, Job: job, TaskGroup: g.TaskGroup, NodeID: p.NodeID})
				}
			}
		}
	}
	return pods
}

// PodLabels implements place.Pods.
func (b *Basis) PodLabels(a *model.Allocation) map[string]string {
	if a.Pod != nil {
		return a.Pod.Labels
	}
	if row := workloadOf(b.Snapshot, a.Job); row != nil {
		return row.Pods(a.Job, true).Of(a).Labels
	}
	return nil
}

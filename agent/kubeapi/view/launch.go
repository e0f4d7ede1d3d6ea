package view

import (
	"slices"

	batchv1 "k8s.io/api/batch/v1"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
)

// Launch returns the Steppe job behind a Kubernetes Job that a CronJob has started. It returns nil for any other object.
func (r *Reader) Launch(res *kinds.Resource, name Name) *model.Job {
	if res.Group != kube.Batch || res.Kind != "Job" {
		return nil
	}
	if w := r.workload(res.Kind, name); w != nil && w.isLaunch() {
		return w.job
	}
	return nil
}

// BeyondHistory returns the finished Jobs of a CronJob that its history limits do not keep.
func (r *Reader) BeyondHistory(row *kube.Object) []Name {
	spec := r.manifest(row).(*batchv1.CronJob).Spec
	cron := r.workload("CronJob", Name{row.Key.Namespace, row.Key.Name})
	if cron == nil || spec.SuccessfulJobsHistoryLimit == nil || spec.FailedJobsHistoryLimit == nil { // an unreadable manifest has no defaults
		return nil
	}
	successes, failures := *spec.SuccessfulJobsHistoryLimit, *spec.FailedJobsHistoryLimit
	var excess []Name
	for _, launch := range slices.Backward(r.launches(cron)) {
		if launch.job.Status != model.JobStatusDead {
			continue
		}
		room := choose(r.jobStatus(launch).CompletionTime != nil, &successes, &failures)
		if *room > 0 {
			*room--
		} else {
			excess = append(excess, launch.name)
		}
	}
	return excess
}

// Replaced returns the unfinished Jobs of a CronJob with concurrencyPolicy Replace that a later one has replaced.
func (r *Reader) Replaced(row *kube.Object) (names []Name) {
	if r.manifest(row).(*batchv1.CronJob).Spec.ConcurrencyPolicy != batchv1.ReplaceConcurrent {
		return nil
	}
	launches := r.launches(r.workloadOf(row))
	for _, launch := range launches[:max(0, len(launches)-1)] {
		if launch.job.Status != model.JobStatusDead {
			names = append(names, launch.name)
		}
	}
	return names
}

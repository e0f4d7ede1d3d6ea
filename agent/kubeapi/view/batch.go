package view

import (
	"cmp"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/standing"
)

func jobSource() source {
	s := workloadSource("Job", (*Reader).job)
	own := s.get
	s.get = func(r *Reader, res *kinds.Resource, name Name) (kinds.Object, error) {
		if w := r.workload("Job", name); w != nil && w.isLaunch() {
			return r.launch(res, w), nil
		}
		return own(r, res, name)
	}
	s.derived = (*Reader).listLaunches
	return s
}

func (r *Reader) listLaunches(q Query, names *nameSet) {
	for row := range r.snap.ObjectsOfKind(kube.Batch, "CronJob", q.Namespace) {
		for _, launch := range r.launches(r.workloadOf(row)) {
			*names = append(*names, launch.name)
		}
	}
}

// jobSpec returns the spec of a Job as it was written, which the caller must not change.
func (r *Reader) jobSpec(w *workload) *batchv1.JobSpec {
	if w.isLaunch() {
		return &r.manifest(w.row).(*batchv1.CronJob).Spec.JobTemplate.Spec
	}
	return &r.manifest(w.row).(*batchv1.Job).Spec
}

func indexed(spec *batchv1.JobSpec) bool {
	return spec.CompletionMode != nil && *spec.CompletionMode == batchv1.IndexedCompletion
}

// jobLabels are the labels that a Job's pods get: two with its UID, and then two with its name.
var jobLabels = [...]string{batchv1.ControllerUidLabel, "controller-uid", batchv1.JobNameLabel, "job-name"}

// withSelector gives a Job's spec the selector and the labels that find its pods, unless it has a selector.
func withSelector(w *workload, spec batchv1.JobSpec) batchv1.JobSpec {
	if spec.Selector != nil {
		return spec
	}
	uid := string(w.uid)
	spec.Selector = &metav1.LabelSelector{MatchLabels: with(nil, batchv1.ControllerUidLabel, uid)}
	spec.Template.Labels = with(spec.Template.Labels, jobLabels[0], uid, jobLabels[1], uid, jobLabels[2], w.name.Name, jobLabels[3], w.name.Name)
	return spec
}

// launch returns the Job for a launch of a CronJob.
func (r *Reader) launch(res *kinds.Resource, w *workload) *batchv1.Job {
	template := r.manifest(w.row).(*batchv1.CronJob).Spec.JobTemplate
	job := made(res, w.name, w.uid, w.job.SubmitTime, max(w.row.ModifyIndex, r.census(w).index)).(*batchv1.Job)
	job.Generation = 1
	job.Labels = template.Labels
	job.Annotations = with(template.Annotations, batchv1.CronJobScheduledTimestampAnnotation, time.Unix(slotOf(w.job), 0).UTC().Format(time.RFC3339))
	job.OwnerReferences = r.workloadOf(w.row).asOwner()
	// Kubernetes fills in these defaults only in the Job, and clients count on them.
	const backoffLimit = 6
	job.Spec = template.Spec
	if job.Spec.Parallelism == nil {
		job.Spec.Parallelism = new(int32(1))
		job.Spec.Completions = cmp.Or(job.Spec.Completions, job.Spec.Parallelism)
	}
	job.Spec.BackoffLimit = cmp.Or(job.Spec.BackoffLimit, new(int32(backoffLimit)))
	job.Spec.Suspend = cmp.Or(job.Spec.Suspend, new(false))
	r.job(w, job)
	return job
}

func (r *Reader) job(w *workload, job *batchv1.Job) {
	job.Spec = withSelector(w, job.Spec)
	job.Status = r.jobStatus(w)
	if job.Spec.Suspend != nil && *job.Spec.Suspend {
		job.Status.StartTime = nil
		job.Status.Conditions = jobCondition(batchv1.JobSuspended, true, obstacle{reason: "JobSuspended", since: r.census(w).changed})
	}
}

func jobCondition(kind batchv1.JobConditionType, is bool, o obstacle) []batchv1.JobCondition {
	return []batchv1.JobCondition{{
		Type: kind, Status: truth(is), Reason: o.reason, Message: o.message, LastProbeTime: at(o.since), LastTransitionTime: at(o.since),
	}}
}

func (r *Reader) jobStatus(w *workload) batchv1.JobStatus {
	c := r.census(w)
	s := batchv1.JobStatus{Active: c.replicas, Ready: new(c.ready)}
	newest := map[int]*model.Allocation{} // by index
	var failure *model.Allocation
	start := c.changed
	for a := range r.allocsOf(w) {
		newest[a.Index()] = newer(newest[a.Index()], a)
		start = min(start, a.CreateTime)
		if a.ClientStatus == model.ClientFailed {
			s.Failed++
			failure = newer(failure, a)
		}
	}
	if w.job != nil {
		s.StartTime = new(at(min(start, w.job.SubmitTime)))
	}
	var end int64
	// What an earlier version has done counts only once the scheduler has decided not to do it again.
	settled := w.job != nil && w.job.Status == model.JobStatusDead
	for _, a := range newest {
		if succeeded(a) && (settled || a.JobVersion == w.job.Version) {
			s.Succeeded++
			end = max(end, endOf(a))
		}
	}
	switch o := r.obstacle(w); {
	case s.Succeeded > 0 && s.Succeeded >= *w.replicas(nil) && s.Active == 0 && w.waiting() == "":
		s.CompletionTime = new(at(end))
		s.Conditions = jobCondition(batchv1.JobComplete, true, obstacle{reason: batchv1.JobReasonCompletionsReached, since: end})
	case o != nil && o.reason == reasonStopped:
		s.Conditions = jobCondition(batchv1.JobFailed, true, *o)
	case o != nil:
		s.Conditions = jobCondition("Progressing", false, *o)
	case settled && failure != nil:
		s.Conditions = jobCondition(batchv1.JobFailed, true, obstacle{
			reason:  choose(failure.Overran(), batchv1.JobReasonDeadlineExceeded, batchv1.JobReasonBackoffLimitExceeded),
			message: standing.OfAlloc(standing.Stub(failure)).Cause, since: endOf(failure),
		})
	}
	return s
}

func (r *Reader) cronJob(w *workload, c *batchv1.CronJob) {
	c.Status = batchv1.CronJobStatus{}
	for _, launch := range r.launches(w) {
		c.Status.LastScheduleTime = new(metav1.Unix(slotOf(launch.job), 0))
		if end := r.jobStatus(launch).CompletionTime; end != nil {
			c.Status.LastSuccessfulTime = end
		} else if launch.job.Status != model.JobStatusDead {
			c.Status.Active = append(c.Status.Active, launch.reference())
		}
		dependsOn(c, r.census(launch).index)
	}
}

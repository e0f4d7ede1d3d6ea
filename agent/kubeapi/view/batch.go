package view

import (
	"reflect"
	"time"

	batchv1 "k8s.io/api/batch/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/agent/kubeapi/kinds/defaults"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
)

func jobSource() source {
	s := workloadSource("Job", (*Reader).job)
	own := s.get
	s.get = func(r *Reader, res *kinds.Resource, name Name) (kinds.Object, error) {
		if w := r.workload("Job", name); w != nil && w.isLaunch() {
			job := new(*r.writtenJob(w))
			r.job(w, job)
			dependsOn(job, r.census(w).index)
			return job, nil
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

// writtenJob returns a Job without its status, which the caller must not change.
func (r *Reader) writtenJob(w *workload) *batchv1.Job {
	if !w.isLaunch() {
		return r.manifest(w.row).(*batchv1.Job)
	}
	return remember(&r.launched, w.job, func() *batchv1.Job {
		template := r.manifest(w.row).(*batchv1.CronJob).Spec.JobTemplate
		job := made(kinds.Lookup(kube.Batch, "Job"), w.name, w.uid, w.job.SubmitTime, w.row.ModifyIndex).(*batchv1.Job)
		job.Generation = 1
		job.Labels = template.Labels
		job.Annotations = with(template.Annotations, batchv1.CronJobScheduledTimestampAnnotation, time.Unix(slotOf(w.job), 0).UTC().Format(time.RFC3339))
		job.OwnerReferences = r.workloadOf(w.row).asOwner()
		job.Spec = *template.Spec.DeepCopy()
		defaults.Fill(job) // the defaults include the selector and its matching labels
		return job
	})
}

func indexed(spec *batchv1.JobSpec) bool {
	return spec.CompletionMode != nil && *spec.CompletionMode == batchv1.IndexedCompletion
}

func (r *Reader) job(w *workload, job *batchv1.Job) {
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
	s := batchv1.JobStatus{Active: c.replicas, Ready: new(c.ready), Terminating: new(int32)}
	newest := map[int]*model.Allocation{} // the newest allocation for each instance index
	var failure *model.Allocation
	start := c.changed
	for a := range r.allocsOf(w) {
		newest[a.Index()] = newer(newest[a.Index()], a)
		start = min(start, a.CreateTime)
		if a.ServerTerminal() && !a.ClientTerminal() {
			*s.Terminating++
		}
		if a.ClientStatus == model.ClientFailed {
			s.Failed++
			failure = newer(failure, a)
		}
	}
	if w.job != nil {
		s.StartTime = new(at(min(start, w.job.SubmitTime)))
	}
	var end int64
	// The results of an earlier job version count only once the scheduler has decided not to run the job again.
	settled := w.job != nil && w.job.Status == model.JobStatusDead
	var completed, failed []int
	for index, a := range newest {
		if succeeded(a) && (settled || w.job.Version == a.JobVersion || sameTasks(r.origin(a).group, w.group())) {
			completed = append(completed, index)
			end = max(end, endOf(a))
		} else if a.ClientStatus == model.ClientFailed && settled {
			failed = append(failed, index)
		}
	}
	s.Succeeded = int32(len(completed))
	why := setIndexes(&s, &r.writtenJob(w).Spec, completed, failed)
	early := w.group() != nil && w.group().Completion.Succeeded(completed)
	switch o := r.obstacle(w); {
	case s.Succeeded > 0 && (early && *s.Terminating == 0 || s.Succeeded >= *w.replicas(nil)) && s.Active == 0 && w.waiting() == "":
		s.CompletionTime = new(at(end))
		done := obstacle{reason: choose(early, batchv1.JobReasonSuccessPolicy, batchv1.JobReasonCompletionsReached), since: end}
		s.Conditions = append(choose(early, jobCondition(batchv1.JobSuccessCriteriaMet, true, done), nil), jobCondition(batchv1.JobComplete, true, done)...)
	case early:
	case o != nil && o.reason == reasonStopped:
		s.Conditions = jobCondition(batchv1.JobFailed, true, *o)
	case o != nil:
		s.Conditions = jobCondition("Progressing", false, *o)
	case settled && failure != nil:
		if w.group().Completion.IsFinal(failure) && s.FailedIndexes == nil {
			why = batchv1.JobReasonPodFailurePolicy
		}
		s.Conditions = jobCondition(batchv1.JobFailed, true, obstacle{
			reason:  choose(failure.Overran(), batchv1.JobReasonDeadlineExceeded, why),
			message: r.causeOf(failure), since: endOf(failure),
		})
	}
	return s
}

// sameTasks reports whether two versions of a Job with a completion block do the same work, as after a change of parallelism or suspend.
func sameTasks(a, b *model.TaskGroup) bool {
	return b != nil && b.Completion != nil && reflect.DeepEqual(a.Tasks, b.Tasks)
}

// setIndexes lists the ended indexes of an Indexed Job. It returns the reason to give if the Job has failed.
func setIndexes(s *batchv1.JobStatus, spec *batchv1.JobSpec, completed, failed []int) (reason string) {
	if indexed(spec) {
		s.CompletedIndexes = string(model.RangesOf(completed))
	}
	if spec.BackoffLimitPerIndex == nil {
		return batchv1.JobReasonBackoffLimitExceeded
	}
	s.FailedIndexes = new(string(model.RangesOf(failed)))
	tooMany := spec.MaxFailedIndexes != nil && len(failed) > int(*spec.MaxFailedIndexes)
	return choose(tooMany, batchv1.JobReasonMaxFailedIndexesExceeded, batchv1.JobReasonFailedIndexes)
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

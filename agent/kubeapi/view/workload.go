package view

import (
	"cmp"
	"strconv"
	"strings"

	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/types"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/podname"
	"github.com/steppe-project/steppe/model/standing"
)

// workloadKinds are the Kubernetes kinds whose objects are converted to Steppe jobs.
var workloadKinds = [...]string{"CronJob", "DaemonSet", "Deployment", "Job", "Pod", "ReplicaSet", "ReplicationController", "StatefulSet"}

// workload pairs a Kubernetes object with its Steppe job. The object is either stored, or a Job that a CronJob has started.
type workload struct {
	kind string
	name Name
	uid  types.UID
	row  *kube.Object // for a Job that a CronJob has started, the CronJob's row
	job  *model.Job   // nil if the workload's job has not been created yet
}

func workloadTables() []state.Table {
	return []state.Table{state.TableJobs, state.TableAllocs, state.TableEvals, state.TableDeployments}
}

// workloadSource describes how to read the stored objects of a workload kind, such as Deployment.
func workloadSource[T kinds.Object](kind string, complete func(r *Reader, w *workload, o T)) source {
	return source{
		tables: workloadTables(),
		get: completed(func(r *Reader, o T) {
			w := r.workload(kind, Name{o.GetNamespace(), o.GetName()})
			complete(r, w, o)
			dependsOn(o, r.census(w).index)
		}),
		touched: func(e *entry, names *nameSet) {
			for _, w := range e.workloads() {
				if w.kind == kind {
					*names = append(*names, w.name)
				}
			}
		},
	}
}

func (r *Reader) workloadOf(row *kube.Object) *workload {
	return &workload{
		kind: row.Key.Kind, name: Name{row.Key.Namespace, row.Key.Name}, uid: types.UID(row.UID),
		row: row, job: r.snap.Job(row.Key.Namespace, row.Job),
	}
}

// workload returns the workload of a kind and name, or nil.
func (r *Reader) workload(kind string, name Name) *workload {
	for _, known := range workloadKinds {
		if kind != known {
			continue
		}
		key, _ := kube.KeyOf(name.Namespace, kind, name.Name)
		if row := r.snap.Object(key); row != nil {
			return r.workloadOf(row)
		}
	}
	if kind != "Job" {
		return nil
	}
	parent, slot, _ := strings.CutLast(name.Name, "-")
	cron := r.workload("CronJob", Name{name.Namespace, parent})
	if cron == nil {
		return nil
	}
	return launchOf(cron.row, r.snap.Job(name.Namespace, cron.row.Job+podname.LaunchInfix+slot))
}

// workloadOfJob returns the Kubernetes workload that a job was converted from, or nil if the job was submitted as a job file.
func (r *Reader) workloadOfJob(id Name) *workload {
	if job := r.snap.Job(id.Namespace, id.Name); job != nil && job.ParentID != "" {
		return launchOf(r.snap.ObjectOfJob(id.Namespace, job.ParentID), job)
	}
	if row := r.snap.ObjectOfJob(id.Namespace, id.Name); row != nil {
		return r.workloadOf(row)
	}
	return nil
}

// slotOf returns the scheduled time of a periodic job's child, in Unix seconds. It returns 0 for any other job.
func slotOf(job *model.Job) int64 {
	slot, _ := strconv.ParseInt(strings.TrimPrefix(job.ID, job.ParentID+podname.LaunchInfix), 10, 64)
	return choose(job.ID == model.PeriodicID(job.ParentID, slot), slot, 0)
}

// launchOf returns the Job for a child job of a CronJob, or nil if the job is not that CronJob's child. Either argument may be nil.
func launchOf(row *kube.Object, job *model.Job) *workload {
	if row == nil || job == nil || row.Key.Kind != "CronJob" || job.ParentID != row.Job || slotOf(job) <= 0 {
		return nil
	}
	name := Name{job.Namespace, row.Key.Name + "-" + strconv.FormatInt(slotOf(job), 10)}
	return &workload{kind: "Job", name: name, uid: uidOf(row.UID, job.ID, job.CreateIndex), row: row, job: job}
}

// launches returns the Jobs of a CronJob, oldest first, and nothing for another workload.
func (r *Reader) launches(w *workload) []*workload {
	if w.kind != "CronJob" || w.row.Job == "" {
		return nil
	}
	var out []*workload
	for job := range r.snap.JobsByParent(w.name.Namespace, w.row.Job) {
		if launch := launchOf(w.row, job); launch != nil {
			out = append(out, launch)
		}
	}
	return out
}

func (w *workload) isLaunch() bool { return w.kind != w.row.Key.Kind }

// waiting returns the reason why the workload's manifest has not been converted to a job yet, or "" if it has.
func (w *workload) waiting() string {
	if w.isLaunch() {
		return ""
	}
	return w.row.Waiting
}

// group returns the job's only group, or nil.
func (w *workload) group() *model.TaskGroup {
	if w.job == nil || len(w.job.TaskGroups) == 0 {
		return nil
	}
	return cmp.Or(w.job.Group(w.job.ID), w.job.TaskGroups[0])
}

// replicas returns the replica count to show to clients. The argument written is the manifest's spec.replicas, and may be nil.
func (w *workload) replicas(written *int32) *int32 {
	if g := w.group(); g != nil && w.waiting() == "" {
		return new(int32(g.Count))
	}
	return cmp.Or(written, new(int32(1)))
}

// observed returns the workload's observedGeneration: the generation from which its job was written.
func (w *workload) observed() int64 {
	return choose(w.waiting() == "" && w.job != nil, w.row.Generation, w.row.Generation-1)
}

// revision returns the revision of the manifest, which is empty for a kind that has none.
func (w *workload) revision() *kube.Revision {
	if n := len(w.row.Revisions); n > 0 {
		return &w.row.Revisions[n-1]
	}
	return &kube.Revision{}
}

// current reports whether a version of the job corresponds to the current manifest.
func (w *workload) current(version *model.Job) bool {
	return w.waiting() == "" && version.Version == w.job.Version
}

func (w *workload) apiVersion() string { return kinds.Lookup(w.row.Key.Group, w.kind).APIVersion() }

func (w *workload) reference() corev1.ObjectReference {
	return corev1.ObjectReference{APIVersion: w.apiVersion(), Kind: w.kind, Namespace: w.name.Namespace, Name: w.name.Name, UID: w.uid}
}

// asOwner returns the ownerReferences for the objects that the workload controls.
func (w *workload) asOwner() []metav1.OwnerReference {
	return controlledBy(w.apiVersion(), w.kind, w.name.Name, w.uid)
}

func controlledBy(apiVersion, kind, name string, uid types.UID) []metav1.OwnerReference {
	return []metav1.OwnerReference{{APIVersion: apiVersion, Kind: kind, Name: name, UID: uid, Controller: new(true), BlockOwnerDeletion: new(true)}}
}

// template returns the pod template of the manifest, which the caller must not change.
func (r *Reader) template(w *workload) *corev1.PodTemplateSpec {
	if w.kind == "Job" {
		return &r.writtenJob(w).Spec.Template
	}
	if pod, ok := r.manifest(w.row).(*corev1.Pod); ok {
		return &corev1.PodTemplateSpec{ObjectMeta: pod.ObjectMeta, Spec: pod.Spec}
	}
	return cmp.Or(kinds.PodTemplate(r.manifest(w.row)), &corev1.PodTemplateSpec{})
}

// templateOf returns the pod template of a revision, which the caller must not change. If that cannot be read, it has
// only the manifest's labels, so that the workload's selector still finds its pods.
func (r *Reader) templateOf(w *workload, revision *kube.Revision) *corev1.PodTemplateSpec {
	return remember(&r.templates, revision, func() *corev1.PodTemplateSpec {
		r.decoded += len(revision.Template)
		t, err := kinds.Template(revision)
		if err != nil {
			t = &corev1.PodTemplateSpec{}
			t.Labels = r.template(w).Labels
			t.Annotations = with(nil, problemAnnotation, err.Error())
		}
		return t
	})
}

// obstacle is a problem that keeps a workload from getting its pods.
type obstacle struct {
	reason, message string
	// since is when the problem began, in Unix nanoseconds. index is the Raft index of the row that reports it.
	since int64
	index uint64
}

// Condition reasons for a workload that cannot get its pods.
const (
	reasonWaiting  = "Waiting"
	reasonStopped  = "JobStopped"
	reasonUnplaced = "FailedScheduling"
)

// obstacle returns the problem that keeps a workload from getting its pods, or nil.
func (r *Reader) obstacle(w *workload) *obstacle {
	switch {
	case w.waiting() != "":
		return &obstacle{reasonWaiting, w.waiting(), max(w.row.CreateTime, w.revision().Time), w.row.ModifyIndex}
	case w.job == nil:
		return nil
	case w.job.Stop:
		message := "The job " + strconv.Quote(w.job.ID) + " was stopped: steppe job start runs it again."
		return &obstacle{reasonStopped, message, w.job.SubmitTime, w.job.JobModifyIndex}
	}
	eval, m := r.unplaced(w)
	if m == nil {
		return nil
	}
	n := m.CoalescedFailures + 1
	sentences := append([]string{strconv.Itoa(n) + choose(n == 1, " pod", " pods") + " cannot be placed."}, standing.PlacementReasons(m)...)
	if len(m.Remedies) > 0 {
		sentences = append(sentences, "It would help: "+strings.Join(m.Remedies, "; or "))
	}
	return &obstacle{reasonUnplaced, strings.Join(sentences, " "), eval.CreateTime, eval.ModifyIndex}
}

// unplaced returns the blocked evaluation for a workload's unplaced pods, and the reason why it is blocked. Both may be nil.
func (r *Reader) unplaced(w *workload) (*model.Evaluation, *model.AllocationMetric) {
	if g := w.group(); g != nil {
		for e := range r.snap.BlockedEvals(w.job.Namespace, w.job.ID) {
			if m := e.FailedTGAllocs[g.Name]; m != nil {
				return e, m
			}
		}
	}
	return nil, nil
}

// rollout returns the deployment of the job's current version, or nil.
func (r *Reader) rollout(w *workload) *model.Deployment {
	if w.job == nil || w.waiting() != "" {
		return nil
	}
	for d := range r.snap.DeploymentsByJob(w.job.Namespace, w.job.ID) {
		return choose(d.IsOf(w.job), d, nil)
	}
	return nil
}

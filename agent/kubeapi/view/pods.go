package view

import (
	"cmp"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/types"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/podname"
)

// origin holds the data that is shared by all allocations of one group of one job version.
type origin struct {
	job   *model.Job
	group *model.TaskGroup
	// present is the job's newest version, or nil if it was purged. owner is nil if the job comes from a job file instead of a
	// Kubernetes workload.
	present  *model.Job
	owner    *workload
	revision *kube.Revision // nil if the owner has none
	names    podname.Pattern
	// checks maps each readiness check to its task, or to "" for a check of the group.
	checks map[string]string
	base   *corev1.Pod // the pod fields that all these allocations share; see basePod
}

type originKey struct {
	job   *model.Job
	group string
	bound bool // the allocations have a Pod
}

func (r *Reader) origin(a *model.Allocation) *origin {
	job := a.Job
	if job == nil {
		job = &model.Job{Namespace: a.Namespace, ID: a.JobID}
	}
	return remember(&r.origins, originKey{job, a.TaskGroup, a.Pod != nil}, func() *origin {
		o := &origin{job: job, group: cmp.Or(job.Group(a.TaskGroup), &model.TaskGroup{Name: a.TaskGroup})}
		if now := r.snap.Job(job.Namespace, job.ID); now != nil && now.CreateIndex == job.CreateIndex {
			o.present = now
			o.owner = r.workloadOfJob(Name{job.Namespace, job.ID})
		} else if a.Pod != nil {
			if w := r.workload("Pod", Name{a.Namespace, a.Pod.Name}); w != nil && w.row.UID == a.Pod.UID && w.row.Ending != nil {
				o.owner = w
			}
		}
		if w := o.owner; w != nil && len(w.row.Revisions) > 0 {
			// For a current job, use the newest revision. A lookup by index would miss a revision that did not change the job.
			o.revision = choose(w.current(job), w.revision(), w.row.RevisionAt(job.JobModifyIndex))
		}
		o.checks = checksOf(o.group)
		o.names = podname.OfGroup(job, o.group)
		if o.is("StatefulSet") {
			o.names = podname.Pattern{Prefix: o.owner.name.Name, Ordinal: true}
		}
		return o
	})
}

// is reports whether the pods are owned by a workload of the given kind.
func (o *origin) is(kind string) bool { return o.owner != nil && o.owner.kind == kind }

func (o *origin) podName(a *model.Allocation) string {
	if o.is("Pod") {
		return o.owner.name.Name
	}
	return o.names.Name(a)
}

func (o *origin) podUID(a *model.Allocation) types.UID {
	if o.is("Pod") {
		return o.owner.uid
	}
	return types.UID(a.ID)
}

// shows reports whether an allocation is shown as a pod. A newer allocation with the same pod name can still hide it.
func (o *origin) shows(a *model.Allocation) bool {
	failed := a.ClientStatus == model.ClientFailed
	switch {
	case o.present == nil && a.Pod != nil && a.Pod.Name != "": // a deleted Pod lasts as long as its row
		return o.owner != nil
	case !a.ClientTerminal():
		return true
	case o.present == nil || a.Migrating() && !o.is("Pod"):
		return false
	case o.job.RunsToCompletion():
		return failed || succeeded(a)
	case !failed || a.ServerTerminal() || a.NextAllocation != "" || o.present.Stop:
		return false
	case o.job.Type == model.JobTypeSystem:
		return a.JobVersion == o.present.Version // allocations of a new job version do not record which ones they replace
	}
	g := o.present.Group(a.TaskGroup)
	return g != nil && a.Index() < g.Count
}

// newer returns the newer of two allocations. The first may be nil.
func newer(a, b *model.Allocation) *model.Allocation {
	if a == nil || cmp.Or(cmp.Compare(b.CreateIndex, a.CreateIndex), strings.Compare(b.ID, a.ID)) > 0 {
		return b
	}
	return a
}

// Alloc returns the allocation of a pod, or nil if it has none.
func (r *Reader) Alloc(pod Name) *model.Allocation {
	_, a := r.findPod(pod)
	return a
}

// findPod looks up a pod by name. It returns the stored object if the pod was created directly rather than by a workload. It
// also returns the pod's allocation, if there is one.
func (r *Reader) findPod(name Name) (bare *workload, found *model.Allocation) {
	if bare = r.workload("Pod", name); bare != nil {
		job := bare.row.Job
		if bare.row.Ending != nil {
			job = bare.row.Ending.Job
		}
		return bare, r.podsOfJob(Name{name.Namespace, job})[name.Name]
	}
	prefix, suffix, _ := strings.CutLast(name.Name, "-")
	if len(suffix) == podname.ShortID {
		for a := range r.snap.Allocs(state.Range{Namespace: name.Namespace, Prefix: suffix}) {
			if o := r.origin(a); !o.names.Ordinal && !o.is("Pod") && o.names.Prefix == prefix && o.shows(a) {
				found = newer(found, a)
			}
		}
	}
	if suffix == "" || strings.Trim(suffix, "0123456789") != "" {
		return nil, found
	}
	jobs := []string{prefix}
	if w := r.workload("StatefulSet", Name{name.Namespace, prefix}); w != nil {
		jobs = append(jobs, w.row.Job)
	}
	for _, id := range jobs {
		if a := r.podsOfJob(Name{name.Namespace, id})[name.Name]; a != nil {
			found = newer(found, a)
		}
	}
	return nil, found
}

// podsOfJob returns those pods of a job whose names do not contain their allocation's ID.
func (r *Reader) podsOfJob(id Name) map[string]*model.Allocation {
	return remember(&r.ordinals, id, func() map[string]*model.Allocation {
		out := map[string]*model.Allocation{}
		for a := range r.snap.AllocsByJob(id.Namespace, id.Name) {
			if o := r.origin(a); (o.names.Ordinal || o.is("Pod")) && o.shows(a) {
				name := o.podName(a)
				out[name] = newer(out[name], a)
			}
		}
		return out
	})
}

// TaskOf returns the task that a pod's container stands for, or nil.
func TaskOf(alloc *model.Allocation, container string) *model.Task {
	if alloc == nil {
		return nil
	}
	return taskOf(alloc.Job.Group(alloc.TaskGroup), container)
}

func taskOf(g *model.TaskGroup, container string) (found *model.Task) {
	if g == nil {
		return nil
	}
	for _, t := range g.Tasks {
		if t.Name == container {
			return t
		}
	}
	return seq.Find(slices.Values(g.Tasks), func(t *model.Task) bool { return podname.Container(t.Name) == container })
}

func podSource() source {
	return source{
		tables:  []state.Table{state.TableJobs, state.TableAllocs, state.TableEvals, state.TableNodes},
		get:     (*Reader).pod,
		derived: (*Reader).listPods,
		touched: touchedPods,
	}
}

func (r *Reader) listPods(q Query, names *nameSet) {
	allocs := r.snap.Allocs(state.Range{Namespace: q.Namespace})
	if node := r.Node(q.exact("spec.nodeName")); node != nil {
		allocs = r.snap.AllocsByNode(node.ID)
	}
	for a := range allocs {
		if a.Pod != nil && q.Labels != nil && !q.Labels.Matches(labels.Set(a.Pod.Labels)) {
			continue
		}
		if o := r.origin(a); o.shows(a) && (a.Pod != nil || r.mayHaveLabels(o, q.Labels)) {
			names.add(a.Namespace, o.podName(a))
		}
	}
}

// mayHaveLabels reports whether a selector, which may be nil, may match a pod that has no labels of its own.
func (r *Reader) mayHaveLabels(o *origin, selector labels.Selector) bool {
	if selector == nil || selector.Empty() || o.owner != nil { // a workload may add labels to each pod
		return true
	}
	return selector.Matches(labels.Set(r.basePod(o).Labels))
}

func touchedPods(e *entry, names *nameSet) {
	e.allocs(func(r *Reader, a *model.Allocation) { names.add(a.Namespace, r.origin(a).podName(a)) })
	for id := range e.jobs() {
		if row := e.after.snap.ObjectOfJob(id.Namespace, id.Name); row != nil && row.Key.Kind == "Pod" {
			names.add(id.Namespace, row.Key.Name)
		}
	}
}

func (r *Reader) pod(_ *kinds.Resource, name Name) (kinds.Object, error) {
	if pod := r.podNamed(name); pod != nil {
		return pod, nil
	}
	return nil, nil
}

// podNamed returns a pod, or nil.
func (r *Reader) podNamed(name Name) *corev1.Pod {
	bare, a := r.findPod(name)
	switch {
	case bare != nil:
		return r.barePod(bare, a)
	case a == nil:
		return nil
	}
	o := r.origin(a)
	pod := new(*r.basePod(o))
	pod.Name = name.Name
	pod.UID = o.podUID(a)
	pod.ResourceVersion = kinds.Version(a.ModifyIndex)
	pod.CreationTimestamp = at(a.CreateTime)
	// Show the pod as terminating even before the scheduler has stopped it. Otherwise consecutive evictions could exceed a disruption budget.
	if !a.ClientTerminal() && (a.ServerTerminal() || a.Migrating() && !a.Rebalancing()) {
		pod.DeletionTimestamp = new(at(a.ModifyTime))
		pod.DeletionGracePeriodSeconds = pod.Spec.TerminationGracePeriodSeconds
		if a.Pod != nil && a.Pod.Grace != nil {
			pod.DeletionGracePeriodSeconds = new(int64(a.Pod.Grace.Seconds()))
		}
	}
	r.individualize(pod, o, a)
	if a.Pod != nil {
		pod.Labels, pod.Annotations = a.Pod.Labels, a.Pod.Annotations
	}
	r.setPodStatus(pod, o, a)
	return pod
}

// barePod returns a Pod that was created directly, not by a controller. a is nil if it has no allocation.
func (r *Reader) barePod(w *workload, a *model.Allocation) *corev1.Pod {
	pod := new(*r.manifest(w.row).(*corev1.Pod))
	pod.Status = corev1.PodStatus{Phase: corev1.PodPending, QOSClass: qosClass(&pod.Spec)}
	if e := w.row.Ending; e != nil { // as in Kubernetes, the time is that by which it will be gone
		pod.DeletionTimestamp, pod.DeletionGracePeriodSeconds = new(at(w.row.DeleteTime+int64(e.Grace))), new(int64(e.Grace.Seconds()))
	}
	if a != nil {
		r.setPodStatus(pod, r.origin(a), a)
		dependsOn(pod, a.ModifyIndex)
		killed := func(c corev1.ContainerStatus) bool {
			return c.State.Terminated == nil || c.State.Terminated.ExitCode != 0
		}
		if pod.Status.Phase == corev1.PodSucceeded && w.row.Ending != nil && slices.ContainsFunc(pod.Status.ContainerStatuses, killed) {
			pod.Status.Phase = corev1.PodFailed
		}
		return pod
	}
	if o := r.obstacle(w); o != nil {
		pod.Status.Conditions = []corev1.PodCondition{{
			Type: corev1.PodScheduled, Status: corev1.ConditionFalse, LastTransitionTime: at(o.since), Message: o.message,
			Reason: choose(o.reason == reasonUnplaced, corev1.PodReasonUnschedulable, o.reason),
		}}
		if len(pod.Spec.SchedulingGates) > 0 {
			pod.Status.Conditions[0].Reason = corev1.PodReasonSchedulingGated
		}
		dependsOn(pod, o.index)
	}
	return pod
}

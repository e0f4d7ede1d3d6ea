package kubeapi

import (
	"cmp"
	"maps"
	"time"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/agent/kubeapi/translate"
	"github.com/steppe-project/steppe/internal/optional"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
)

// maxGrace keeps a grace period from overflowing.
const maxGrace = 365 * 24 * 60 * 60

// editPod saves the pod of a workload, of which only labels, annotations and a controller's additions to the status can change.
func (q *request) editPod(next, current kinds.Object) (kinds.Object, error) {
	a := q.viewOf(q.snap).Alloc(q.viewName())
	edit := kube.PodEdit{Namespace: q.namespace, AllocID: a.ID, EditIndex: cmp.Or(a.Pod, &model.AllocPod{}).EditIndex}
	if read, _, err := kinds.ParseVersion(next.GetResourceVersion()); err == nil && read != 0 && read < edit.EditIndex {
		return nil, q.conflict("the object has been modified; please apply your changes to the latest version and try again")
	}
	next, err := q.admit(next, current)
	if err != nil {
		return nil, err
	}
	if q.subresource == "status" {
		return q.editPodStatus(edit, next, current)
	}
	pod, was := next.(*corev1.Pod), current.(*corev1.Pod)
	if len(pod.Finalizers) > 0 || !equality.Semantic.DeepEqual([]any{pod.Spec, pod.OwnerReferences}, []any{was.Spec, was.OwnerReferences}) {
		return nil, q.viewOnly(current)
	}
	if maps.Equal(pod.Labels, was.Labels) && maps.Equal(pod.Annotations, was.Annotations) {
		return current, nil
	}
	for _, key := range seq.SortedKeys(was.Labels) {
		switch value := was.Labels[key]; {
		case pod.Labels[key] == value:
		case key == "pod-template-hash" || key == "controller-revision-hash":
			return nil, translate.Unsupported{{Field: "metadata.labels", Text: key + " names the pod's template, and cannot change"}}
		case a.Job.Meta[key] == value:
			q.warn("without the label %s=%s the pod still belongs to its workload, which starts no other in its place", key, value)
		}
	}
	edit.Labels, edit.Annotations = pod.Labels, pod.Annotations
	return q.commitPod(edit, next)
}

// editPodStatus saves the conditions of controllers, by which they open readiness gates.
func (q *request) editPodStatus(edit kube.PodEdit, next, current kinds.Object) (kinds.Object, error) {
	added, err := q.addedStatus(next)
	if err != nil || string(added) == optional.Value(q.snap.Alloc(edit.AllocID).Pod).Status {
		return current, err
	}
	edit.Status = new(string(added))
	return q.commitPod(edit, next)
}

func (q *request) commitPod(edit kube.PodEdit, next kinds.Object) (kinds.Object, error) {
	write := q.newWrite("update")
	write.Pods = []kube.PodEdit{edit}
	if err := q.commit(write); err != nil || q.dryRun {
		return next, err
	}
	saved, err := q.viewOf(q.snap).Get(q.res, q.viewName())
	return cmp.Or(saved, next), err
}

// deletePod stops a pod. It is shown as terminating until its processes have ended.
func (q *request) deletePod(pod *corev1.Pod, options *metav1.DeleteOptions) (err error) {
	usual := optional.Value(cmp.Or(pod.DeletionGracePeriodSeconds, pod.Spec.TerminationGracePeriodSeconds))
	seconds := *cmp.Or(options.GracePeriodSeconds, &usual)
	if seconds < 0 {
		seconds = 1
	}
	row, a := q.snap.Object(q.key()), q.viewOf(q.snap).Alloc(q.viewName())
	if pod.DeletionGracePeriodSeconds != nil {
		seconds = min(seconds, usual) // a second deletion can only shorten the time
	}
	grace := time.Duration(min(seconds, maxGrace)) * time.Second
	pod.DeletionGracePeriodSeconds = &seconds
	write := q.newWrite("delete")
	if a != nil && a.Pod != nil && seconds != usual {
		write.Pods = []kube.PodEdit{{Namespace: q.namespace, AllocID: a.ID, Grace: &grace}}
	} else if a != nil && seconds != usual {
		q.warn("gracePeriodSeconds: the tasks of a job file stop within their kill_timeout")
	}
	switch {
	case row == nil && write.Pods != nil:
		if err := q.commit(write); err != nil {
			return err
		}
		return q.stopPod()
	case row == nil:
		return q.stopPod()
	case row.Ending != nil && seconds == usual:
		return nil
	}
	ending := &kube.Ending{Grace: grace}
	if ending.Finalizers, err = q.finalizersFor(row, optional.Value(options.PropagationPolicy)); err != nil {
		return err
	}
	write.Delete = []kube.Ref{{Key: row.Key, ModifyIndex: row.ModifyIndex, Ending: ending}}
	if err := q.translate(translate.Change{Key: row.Key}, write); err != nil {
		return err
	}
	return q.commit(write)
}

package kubeapi

import (
	"encoding/json"
	"net/http"
	"strings"

	appsv1 "k8s.io/api/apps/v1"
	autoscalingv1 "k8s.io/api/autoscaling/v1"
	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/agent/kubeapi/translate"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
)

// replicasOf returns a pointer to a workload's spec.replicas field, or nil if its kind has none.
func replicasOf(o kinds.Object) **int32 {
	switch w := o.(type) {
	case *appsv1.Deployment:
		return &w.Spec.Replicas
	case *appsv1.StatefulSet:
		return &w.Spec.Replicas
	case *appsv1.ReplicaSet:
		return &w.Spec.Replicas
	case *corev1.ReplicationController:
		return &w.Spec.Replicas
	}
	return nil
}

// countOf returns the replicas of a workload whose kind has them.
func countOf(o kinds.Object) int32 {
	if n := *replicasOf(o); n != nil {
		return *n
	}
	return 1
}

// scaleOf returns the subresource scale of a workload.
func (q *request) scaleOf(o kinds.Object) *autoscalingv1.Scale {
	s := kinds.Scale().New().(*autoscalingv1.Scale)
	s.ObjectMeta = metav1.ObjectMeta{
		Name: o.GetName(), Namespace: o.GetNamespace(), UID: o.GetUID(), ResourceVersion: o.GetResourceVersion(), CreationTimestamp: o.GetCreationTimestamp(),
	}
	if u, ok := o.(*unstructured.Unstructured); ok {
		paths := q.res.Custom.Scale
		wanted, _, _ := unstructured.NestedInt64(u.Object, keysOf(paths.Spec)...)
		running, _, _ := unstructured.NestedInt64(u.Object, keysOf(paths.Status)...)
		s.Spec.Replicas, s.Status.Replicas = int32(wanted), int32(running)
		s.Status.Selector, _, _ = unstructured.NestedString(u.Object, keysOf(paths.Selector)...)
		return s
	}
	s.Spec.Replicas = countOf(o)
	switch w := o.(type) {
	case *appsv1.Deployment:
		s.Status = autoscalingv1.ScaleStatus{Replicas: w.Status.Replicas, Selector: metav1.FormatLabelSelector(w.Spec.Selector)}
	case *appsv1.StatefulSet:
		s.Status = autoscalingv1.ScaleStatus{Replicas: w.Status.Replicas, Selector: metav1.FormatLabelSelector(w.Spec.Selector)}
	case *appsv1.ReplicaSet:
		s.Status = autoscalingv1.ScaleStatus{Replicas: w.Status.Replicas, Selector: metav1.FormatLabelSelector(w.Spec.Selector)}
	case *corev1.ReplicationController:
		s.Status = autoscalingv1.ScaleStatus{Replicas: w.Status.Replicas, Selector: labels.FormatLabels(w.Spec.Selector)}
	}
	return s
}

func keysOf(path string) []string { return strings.Split(strings.TrimPrefix(path, "."), ".") }

// scale serves the subresource scale.
func (q *request) scale() error {
	verb, revise, err := q.scaleRevision()
	if err == nil {
		err = q.authorize(verb)
	}
	if err != nil {
		return err
	}
	var result *autoscalingv1.Scale
	step := func() (err error) {
		result, err = q.rescale(revise)
		return err
	}
	if revise == nil {
		err = step()
	} else {
		err = q.attempt(step)
	}
	if err != nil {
		return err
	}
	return q.send(http.StatusOK, result)
}

// scaleRevision returns the function that applies the request to a Scale, or nil for a read.
func (q *request) scaleRevision() (verb string, revise revision, err error) {
	switch q.r.Method {
	case http.MethodGet:
		return "get", nil, nil
	case http.MethodPut:
		o, err := q.decode(kinds.Scale())
		return "update", func(kinds.Object) (kinds.Object, error) { return o, nil }, err
	case http.MethodPatch:
		body, err := q.body()
		return "patch", func(current kinds.Object) (kinds.Object, error) { return q.patched(kinds.Scale(), current, body) }, err
	}
	return "", nil, apierrors.NewMethodNotSupported(q.res.GroupResource(), q.r.Method)
}

func (q *request) rescale(revise revision) (*autoscalingv1.Scale, error) {
	workload, err := q.viewOf(q.snap).Get(q.res, q.viewName())
	if err != nil {
		return nil, err
	}
	if workload == nil {
		return nil, q.notFound()
	}
	scale := q.scaleOf(workload)
	if revise == nil {
		return scale, nil
	}
	next, err := revise(scale.DeepCopy())
	if err == nil {
		err = q.checkIdentity(next, workload)
	}
	if err == nil {
		err = q.admitAction("UPDATE", next, scale)
	}
	if err != nil {
		return nil, err
	}
	count := next.(*autoscalingv1.Scale).Spec.Replicas
	if count < 0 {
		return nil, translate.Refusal{{Field: "spec.replicas", Text: "must be greater than or equal to 0"}}
	}
	if count != scale.Spec.Replicas {
		if workload, err = q.setCount(workload, count); err != nil {
			return nil, err
		}
	}
	return q.scaleOf(workload), nil
}

// setCount scales a workload's job as `steppe job scale` does, which needs only the permission to scale. If that is not
// possible, for example while canaries are starting, it updates the whole workload instead.
func (q *request) setCount(workload kinds.Object, count int32) (kinds.Object, error) {
	next := kinds.Copy(workload)
	if u, ok := next.(*unstructured.Unstructured); !ok {
		*replicasOf(next) = &count
	} else if err := unstructured.SetNestedField(u.Object, int64(count), keysOf(q.res.Custom.Scale.Spec)...); err != nil {
		return nil, apierrors.NewBadRequest(err.Error())
	}
	row := q.snap.Object(q.key())
	if row == nil {
		return nil, q.viewOnly(workload)
	}
	// An autoscaler rests while the manifest has no replicas, so that has to change with the count.
	wakes := min(count, q.scaleOf(workload).Spec.Replicas) == 0 && q.hasAutoscaler()
	if job := q.snap.Job(q.namespace, row.Job); job != nil && !job.Stop && row.Waiting == "" && !q.dryRun && !q.hasQuota() && !wakes {
		out, err := msg.JobScale.Call(q.ctx, q.cfg.Servers, &msg.JobScaleRequest{
			WriteOptions: q.writeOptions(), JobID: job.ID, Group: job.TaskGroups[0].Name,
			Count: new(int64(count)), Message: "scaled through the Kubernetes API",
		})
		if err == nil {
			next.SetResourceVersion(kinds.Version(out.Index))
			return next, q.reach(out.Index)
		}
		if model.CodeOf(err) != model.CodeInvalid || checkRights(q.snap, q.who(), access{q.res, "update", q.namespace, q.name, ""}) != nil {
			return nil, err
		}
	}
	if row.Waiting != "" {
		q.warn("no pod is added or removed yet, because %s", row.Waiting)
	}
	q.subresource = ""
	defer func() { q.subresource = "scale" }()
	return q.save("scale", next, workload)
}

// hasAutoscaler reports whether a HorizontalPodAutoscaler may be for the request's workload.
func (q *request) hasAutoscaler() bool {
	return seq.Any(q.snap.ObjectsOfKind("autoscaling", "HorizontalPodAutoscaler", q.namespace), func(row *kube.Object) bool {
		var o autoscalingv1.HorizontalPodAutoscaler
		_ = json.Unmarshal(row.Manifest, &o) // all versions have the target alike, and other fields may not fit
		return o.Spec.ScaleTargetRef.Name == q.name
	})
}

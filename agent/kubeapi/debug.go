package kubeapi

import (
	"cmp"
	"net/http"
	"slices"

	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/equality"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/agent/kubeapi/translate"
	"github.com/steppe-project/steppe/agent/kubeapi/view"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/model"
)

// ephemeralContainers is the subresource of a pod that kubectl debug writes.
const ephemeralContainers = "ephemeralcontainers"

func (q *request) debug() error {
	switch q.r.Method {
	case http.MethodGet:
		return q.get()
	case http.MethodPut:
		return q.update()
	case http.MethodPatch:
		return q.patch()
	}
	return apierrors.NewMethodNotSupported(q.res.GroupResource(), q.r.Method)
}

// addContainers starts the ephemeral containers that next has and current lacks. The rest of next does not count.
func (q *request) addContainers(next, current *corev1.Pod) (kinds.Object, error) {
	refuse := func(text string) (kinds.Object, error) {
		return nil, translate.Refusal{{Field: "spec.ephemeralContainers", Text: text}}
	}
	pod := current.DeepCopy()
	pod.Spec.EphemeralContainers = next.Spec.EphemeralContainers
	s, err := q.mutated(pod, current)
	if err == nil {
		err = q.validate(s)
	}
	if err != nil {
		return nil, err
	}
	pod = q.res.Effective(s.next).(*corev1.Pod)
	added := slices.Clone(pod.Spec.EphemeralContainers)
	for _, old := range current.Spec.EphemeralContainers {
		i := slices.IndexFunc(added, func(c corev1.EphemeralContainer) bool { return equality.Semantic.DeepEqual(c, old) })
		if i < 0 {
			return refuse(old.Name + " cannot be changed or removed: add another")
		}
		added = slices.Delete(added, i, i+1)
	}
	a := q.viewOf(q.snap).Alloc(q.viewName())
	switch {
	case len(added) == 0:
		return current, nil
	case a == nil || a.ClientStatus == model.ClientPending && a.NetworkStatus == nil:
		return refuse("the pod has not started: kubectl describe pod says why")
	}
	r := &msg.AllocDebugRequest{WriteOptions: q.writeOptions(), AllocID: a.ID, DryRun: q.dryRun}
	for _, c := range added[:min(len(added), model.MaxDebugTasks+1)] { // the leader refuses too many
		d, warnings, err := translate.DebugTask(q.ctx, current, &c, view.TaskOf(a, cmp.Or(c.TargetContainerName, containerOf(current))))
		if err != nil {
			return nil, err
		}
		r.Tasks, q.warnings = append(r.Tasks, d), append(q.warnings, warnings...)
	}
	out, err := msg.AllocDebug.Call(q.ctx, q.cfg.Servers, r)
	if err != nil || q.dryRun {
		return pod, err
	}
	if err := q.reach(out.Index); err != nil {
		return nil, err
	}
	saved, err := q.viewOf(q.snap).Get(q.res, q.viewName())
	return cmp.Or(saved, kinds.Object(pod)), err
}

// containerOf returns the name of a pod's first container. The pod of a job file may have none but init containers.
func containerOf(pod *corev1.Pod) string {
	return slices.Concat(pod.Spec.Containers, pod.Spec.InitContainers, []corev1.Container{{}})[0].Name
}

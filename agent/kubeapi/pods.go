package kubeapi

import (
	"fmt"
	"net/http"
	"slices"

	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/agent/kubeapi/streams"
	"github.com/steppe-project/steppe/agent/kubeapi/view"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/optional"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// stream serves a pod's log, exec, attach and portforward.
func (q *request) stream() error {
	if err := q.authorize("get"); err != nil {
		return err
	}
	if err := q.admitConnection(); err != nil {
		return err
	}
	reader := q.viewOf(q.snap)
	o, err := reader.Get(q.res, q.viewName())
	if err != nil {
		return err
	}
	if o == nil {
		return q.notFound()
	}
	pod := streams.Pod{Object: o.(*corev1.Pod), Alloc: reader.Alloc(q.viewName())}
	pod.Task = func(container string) *model.Task { return view.TaskOf(pod.Alloc, container) }
	q.snap = nil // a stream may last for days, and must not keep an old state in memory
	return streams.Serve(q.w, q.r, q.cfg.Servers, q.subresource, pod)
}

// stopPod stops the allocation of a workload's pod. The scheduler places another, unless it is an orphan.
func (q *request) stopPod() error {
	alloc := q.viewOf(q.snap).Alloc(q.viewName())
	if alloc == nil {
		return q.notFound()
	}
	if ended, err := q.releaseOrphan(alloc); ended || err != nil {
		return err
	}
	if q.dryRun {
		return msg.AllocStop.Needs.Check(q.who(), q.namespace)
	}
	out, err := msg.AllocStop.Call(q.ctx, q.cfg.Servers, &msg.AllocStopRequest{WriteOptions: q.writeOptions(), AllocID: alloc.ID})
	if err != nil {
		return err
	}
	return q.reach(out.Index)
}

// evict deletes a pod, unless its group's disruption budget forbids that now. kubectl drain then tries again.
func (q *request) evict() error {
	if q.r.Method != http.MethodPost {
		return apierrors.NewMethodNotSupported(q.res.GroupResource(), q.r.Method)
	}
	o, err := q.decode(kinds.Eviction())
	if err == nil {
		err = q.authorize("create")
	}
	if err != nil {
		return err
	}
	options := optional.Value(o.(*policyv1.Eviction).DeleteOptions)
	if err := q.setDryRun(options.DryRun); err != nil {
		return err
	}
	if _, err := q.deleteObject(&options, func(kinds.Object) error { return q.admitAction("CREATE", o, nil) }, q.checkBudget); err != nil {
		return err
	}
	return q.send(http.StatusCreated, metav1.Status{TypeMeta: coreType("Status"), Status: metav1.StatusSuccess, Code: http.StatusCreated})
}

// checkBudget refuses to take away a ready pod that its group's disruption budget needs.
func (q *request) checkBudget(pod kinds.Object) error {
	reader := q.viewOf(q.snap)
	alloc := reader.Alloc(q.viewName())
	if alloc == nil || !isReady(pod) {
		return nil
	}
	if budget := reader.BudgetAgainst(q.viewName()); budget != nil {
		return budgetRefusal(budget.Name, int(budget.Status.DesiredHealthy), int(budget.Status.CurrentHealthy))
	}
	job := q.snap.Job(alloc.Namespace, alloc.JobID)
	if job == nil {
		return nil
	}
	g := job.Group(alloc.TaskGroup)
	if g == nil || g.DisruptionBudget == nil {
		return nil
	}
	pods, err := reader.List(q.res, view.Query{Namespace: q.namespace, Visible: func(name view.Name) bool {
		other := reader.Alloc(name)
		return other != nil && other.JobID == alloc.JobID && other.TaskGroup == alloc.TaskGroup
	}})
	ready, keeps := len(seq.Select(pods, isReady)), g.DisruptionBudget.Keeps(g.Count)
	if err != nil || ready > keeps {
		return err
	}
	return budgetRefusal(fmt.Sprintf("job %q", job.ID), keeps, ready)
}

func budgetRefusal(who string, needs, has int) error {
	cause := metav1.StatusCause{Type: policyv1.DisruptionBudgetCause, Message: fmt.Sprintf("%s needs %d ready, and has %d", who, needs, has)}
	err := apierrors.NewTooManyRequests("Cannot evict pod as it would violate the pod's disruption budget: "+cause.Message, 0)
	err.ErrStatus.Details.Causes = []metav1.StatusCause{cause}
	return err
}

func isReady(pod kinds.Object) bool {
	return pod.GetDeletionTimestamp() == nil && slices.ContainsFunc(pod.(*corev1.Pod).Status.Conditions, func(c corev1.PodCondition) bool {
		return c.Type == corev1.PodReady && c.Status == corev1.ConditionTrue
	})
}

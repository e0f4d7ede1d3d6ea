package view

import (
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"

	"github.com/steppe-project/steppe/model/kube"
)

func budgetSource() source {
	return source{
		tables: workloadTables(),
		get:    completed((*Reader).budget),
		touched: func(e *entry, names *nameSet) {
			seen := map[string]bool{}
			for _, w := range e.workloads() {
				if namespace := w.name.Namespace; w.hasBudget() && !seen[namespace] {
					seen[namespace] = true
					names.addRows(e.after.snap, kube.Policy, "PodDisruptionBudget", namespace)
				}
			}
		},
	}
}

func (w *workload) hasBudget() bool { return w.group() != nil && w.group().DisruptionBudget != nil }

// budget fills in a PodDisruptionBudget from the budget that its jobs enforce. That is weaker than the manifest's if the
// manifest's would block their updates.
func (r *Reader) budget(b *policyv1.PodDisruptionBudget) {
	s := policyv1.PodDisruptionBudgetStatus{ObservedGeneration: b.Generation}
	selector, err := metav1.LabelSelectorAsSelector(b.Spec.Selector)
	if err != nil {
		selector = labels.Nothing()
	}
	for _, kind := range workloadKinds {
		key, _ := kube.KeyOf("", kind, "")
		for row := range r.snap.ObjectsOfKind(key.Group, kind, b.Namespace) {
			w := r.workloadOf(row)
			if !w.hasBudget() || !selector.Matches(labels.Set(r.template(w).Labels)) {
				continue
			}
			g, c := w.group(), r.census(w)
			keeps := int32(g.DisruptionBudget.Keeps(g.Count))
			s.ExpectedPods += int32(g.Count)
			s.DesiredHealthy += keeps
			s.CurrentHealthy += c.ready
			s.DisruptionsAllowed += max(0, c.ready-keeps)
			dependsOn(b, c.index)
		}
	}
	allowed := s.DisruptionsAllowed > 0
	s.Conditions = []metav1.Condition{{
		Type: policyv1.DisruptionAllowedCondition, Status: metav1.ConditionStatus(truth(allowed)), ObservedGeneration: b.Generation,
		Reason: choose(allowed, policyv1.SufficientPodsReason, policyv1.InsufficientPodsReason), LastTransitionTime: b.CreationTimestamp,
	}}
	b.Status = s
}

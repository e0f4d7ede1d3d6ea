package table

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	autoscalingv1 "k8s.io/api/autoscaling/v1"
	autoscalingv2 "k8s.io/api/autoscaling/v2"
	batchv1 "k8s.io/api/batch/v1"
	corev1 "k8s.io/api/core/v1"
	policyv1 "k8s.io/api/policy/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/util/intstr"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/internal/optional"
	"github.com/steppe-project/steppe/internal/seq"
)

const templateHeadings = "|+Containers|+Images|+Selector"

func addWorkloads(all map[string]layout) {
	all["Pod"] = columns("Name|Ready|Status|Restarts|Age|+IP|+Node|+Nominated Node|+Readiness Gates", podCells)
	all["Deployment"] = columns("Name|Ready|Up-to-date#|Available#|Age"+templateHeadings, func(d *appsv1.Deployment, _ time.Time) []any {
		s := d.Status
		return withTemplate(&d.Spec.Template, d.Spec.Selector, ratio(s.ReadyReplicas, optional.Value(d.Spec.Replicas)),
			int64(s.UpdatedReplicas), int64(s.AvailableReplicas))
	})
	all["StatefulSet"] = columns("Name|Ready|Age|+Containers|+Images", func(s *appsv1.StatefulSet, _ time.Time) []any {
		return withTemplate(&s.Spec.Template, s.Spec.Selector, ratio(s.Status.ReadyReplicas, optional.Value(s.Spec.Replicas)))
	})
	all["DaemonSet"] = columns("Name|Desired#|Current#|Ready#|Up-to-date#|Available#|Node Selector|Age"+templateHeadings,
		func(d *appsv1.DaemonSet, _ time.Time) []any {
			s := d.Status
			return withTemplate(&d.Spec.Template, d.Spec.Selector, int64(s.DesiredNumberScheduled), int64(s.CurrentNumberScheduled), int64(s.NumberReady),
				int64(s.UpdatedNumberScheduled), int64(s.NumberAvailable), labels.FormatLabels(d.Spec.Template.Spec.NodeSelector))
		})
	all["ReplicaSet"] = columns("Name|Desired#|Current#|Ready#|Age"+templateHeadings, func(s *appsv1.ReplicaSet, _ time.Time) []any {
		return withTemplate(&s.Spec.Template, s.Spec.Selector, int64(optional.Value(s.Spec.Replicas)), int64(s.Status.Replicas), int64(s.Status.ReadyReplicas))
	})
	all["ReplicationController"] = columns("Name|Desired#|Current#|Ready#|Age"+templateHeadings, func(c *corev1.ReplicationController, _ time.Time) []any {
		return withTemplate(new(optional.Value(c.Spec.Template)), &metav1.LabelSelector{MatchLabels: c.Spec.Selector},
			int64(optional.Value(c.Spec.Replicas)), int64(c.Status.Replicas), int64(c.Status.ReadyReplicas))
	})
	all["ControllerRevision"] = columns("Name|Controller|Revision#|Age", func(c *appsv1.ControllerRevision, _ time.Time) []any {
		if owner := metav1.GetControllerOf(c); owner != nil {
			return []any{strings.ToLower(owner.Kind) + ".apps/" + owner.Name, c.Revision}
		}
		return []any{none, c.Revision}
	})
	all["Job"] = columns("Name|Status|Completions|Duration|Age"+templateHeadings, jobCells)
	all["CronJob"] = columns("Name|Schedule|Timezone|Suspend|Active#|Last Schedule|Age"+templateHeadings, cronJobCells)
	all["HorizontalPodAutoscaler"] = columns("Name|Reference|Targets|MinPods|MaxPods#|Replicas#|Age", autoscalerCells)
	all["PodDisruptionBudget"] = columns("Name|Min Available|Max Unavailable|Allowed Disruptions#|Age",
		func(b *policyv1.PodDisruptionBudget, _ time.Time) []any {
			absent := new(intstr.FromString("N/A"))
			return []any{cmp.Or(b.Spec.MinAvailable, absent).String(), cmp.Or(b.Spec.MaxUnavailable, absent).String(), int64(b.Status.DisruptionsAllowed)}
		})
}

// withTemplate adds the cells for templateHeadings.
func withTemplate(t *corev1.PodTemplateSpec, selector *metav1.LabelSelector, cells ...any) []any {
	return append(cells,
		list(seq.Map(t.Spec.Containers, func(c corev1.Container) string { return c.Name })),
		list(seq.Map(t.Spec.Containers, func(c corev1.Container) string { return c.Image })),
		metav1.FormatLabelSelector(selector),
	)
}

func jobCells(j *batchv1.Job, now time.Time) []any {
	word, end := "Running", now
	for _, c := range j.Status.Conditions {
		if c.Status == corev1.ConditionTrue {
			word, end = string(c.Type), c.LastTransitionTime.Time
		}
	}
	if j.DeletionTimestamp != nil {
		word = "Terminating"
	}
	completions := ratio(j.Status.Succeeded, optional.Value(cmp.Or(j.Spec.Completions, new(int32(1)))))
	if parallel := optional.Value(j.Spec.Parallelism); j.Spec.Completions == nil && parallel > 1 {
		completions += fmt.Sprintf(" of %d", parallel)
	}
	took := ""
	if j.Status.StartTime != nil {
		took = age(*j.Status.StartTime, end)
	}
	return withTemplate(&j.Spec.Template, j.Spec.Selector, word, completions, took)
}

func cronJobCells(c *batchv1.CronJob, now time.Time) []any {
	last, suspended := none, "False"
	if c.Status.LastScheduleTime != nil {
		last = age(*c.Status.LastScheduleTime, now)
	}
	if optional.Value(c.Spec.Suspend) {
		suspended = "True"
	}
	job := &c.Spec.JobTemplate.Spec
	return withTemplate(&job.Template, job.Selector, c.Spec.Schedule, cmp.Or(optional.Value(c.Spec.TimeZone), none),
		suspended, int64(len(c.Status.Active)), last)
}

func autoscalerCells(o kinds.Object, _ time.Time) []any {
	cells := func(kind, name string, targets []string, least *int32, most, current int32) []any {
		return []any{kind + "/" + name, cmp.Or(strings.Join(targets, ", "), none), fmt.Sprint(*cmp.Or(least, new(int32(1)))), int64(most), int64(current)}
	}
	var targets []string
	if a, ok := o.(*autoscalingv1.HorizontalPodAutoscaler); ok {
		if target := a.Spec.TargetCPUUtilizationPercentage; target != nil {
			targets = []string{"cpu: " + percent(a.Status.CurrentCPUUtilizationPercentage) + "/" + percent(target)}
		}
		return cells(a.Spec.ScaleTargetRef.Kind, a.Spec.ScaleTargetRef.Name, targets, a.Spec.MinReplicas, a.Spec.MaxReplicas, a.Status.CurrentReplicas)
	}
	a := o.(*autoscalingv2.HorizontalPodAutoscaler)
	for i, m := range a.Spec.Metrics {
		var status autoscalingv2.MetricStatus
		if i < len(a.Status.CurrentMetrics) {
			status = a.Status.CurrentMetrics[i]
		}
		targets = append(targets, metricText(m, status))
	}
	return cells(a.Spec.ScaleTargetRef.Kind, a.Spec.ScaleTargetRef.Name, targets, a.Spec.MinReplicas, a.Spec.MaxReplicas, a.Status.CurrentReplicas)
}

func percent(n *int32) string {
	if n == nil {
		return unknown
	}
	return fmt.Sprintf("%d%%", *n)
}

// metricText formats a metric as "current/target".
func metricText(m autoscalingv2.MetricSpec, s autoscalingv2.MetricStatus) string {
	var label string
	var target autoscalingv2.MetricTarget
	var current autoscalingv2.MetricValueStatus
	switch {
	case m.Resource != nil:
		label, target, current = string(m.Resource.Name)+": ", m.Resource.Target, optional.Value(s.Resource).Current
	case m.ContainerResource != nil:
		label, target, current = string(m.ContainerResource.Name)+": ", m.ContainerResource.Target, optional.Value(s.ContainerResource).Current
	case m.Pods != nil:
		target, current = m.Pods.Target, optional.Value(s.Pods).Current
	case m.Object != nil:
		target, current = m.Object.Target, optional.Value(s.Object).Current
	case m.External != nil:
		target, current = m.External.Target, optional.Value(s.External).Current
	}
	wanted, reading := cmp.Or(target.AverageValue, target.Value), cmp.Or(current.AverageValue, current.Value)
	switch {
	case wanted == nil:
		return label + percent(current.AverageUtilization) + "/" + percent(target.AverageUtilization)
	case reading == nil:
		return label + unknown + "/" + new(*wanted).String()
	}
	// Copy the quantities, because String modifies its receiver, which other objects may share.
	return label + new(*reading).String() + "/" + new(*wanted).String()
}

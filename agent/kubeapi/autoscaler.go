package kubeapi

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	autoscalingv1 "k8s.io/api/autoscaling/v1"
	autoscalingv2 "k8s.io/api/autoscaling/v2"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/labels"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/agent/kubeapi/kinds/jsontree"
	"github.com/steppe-project/steppe/agent/kubeapi/view"
	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/internal/optional"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/autoscale"
	"github.com/steppe-project/steppe/model/kube"
)

// scalePeriod is the time between two decisions for a custom kind, as in Kubernetes. scalePatience limits one of them.
const scalePeriod, scalePatience = 15 * time.Second, 5 * time.Second

// AutoscalerTask runs the HorizontalPodAutoscalers of custom kinds. Such a target has no job to hold a scaling block, so this
// writes its subresource scale, and its controller starts the pods.
func (f *Front) AutoscalerTask(asRoot func(context.Context) context.Context) loop.Task {
	histories := map[string]*autoscale.History{} // by the autoscaler's UID
	return loop.Task{
		Run: func(ctx context.Context) error {
			c, alive := &collector{Front: f, ctx: asRoot(ctx), snap: f.cfg.Store.Snapshot()}, map[string]bool{}
			for row := range c.snap.ObjectsOfKind(kube.Autoscaling, "HorizontalPodAutoscaler", "") {
				c.isolate(row.Key, func() {
					o, err := c.requestFor(row.Key).res.Show(row)
					if a, ok := o.(*autoscalingv2.HorizontalPodAutoscaler); ok && err == nil && view.ScalesCustomKind(a.Spec.ScaleTargetRef) {
						histories[row.UID], alive[row.UID] = cmp.Or(histories[row.UID], autoscale.NewHistory(nil)), true
						c.note(row.Key, c.autoscale(*row, a, histories[row.UID]))
					}
				})
			}
			maps.DeleteFunc(histories, func(uid string, _ *autoscale.History) bool { return !alive[uid] })
			return errors.Join(c.failures...)
		},
		Interval: scalePeriod, MaxBackoff: scalePeriod, Failure: "the status of a HorizontalPodAutoscaler cannot be written",
	}
}

// autoscale makes one decision, and stores its outcome as the autoscaler's status. That has no readings, which would change every time.
func (c *collector) autoscale(row kube.Object, a *autoscalingv2.HorizontalPodAutoscaler, history *autoscale.History) error {
	var status autoscalingv2.HorizontalPodAutoscalerStatus
	active := autoscalingv2.HorizontalPodAutoscalerCondition{
		Type: autoscalingv2.ScalingActive, Status: corev1.ConditionTrue, Reason: "ValidMetricFound", LastTransitionTime: a.CreationTimestamp,
	}
	if reason, err := c.scaleCustom(a, history, &status); err != nil {
		active.Status, active.Reason, active.Message = corev1.ConditionFalse, reason, fmt.Sprintf("%.500v", err)
	}
	status.Conditions = append(status.Conditions, active)
	if added := jsontree.Encode(status); !bytes.Equal(added, row.Status) {
		row.Status = added
		return c.requestFor(row.Key).putRow("update", row)
	}
	return nil
}

// scaleCustom scales an autoscaler's target, and fills in the counts. An error comes with the reason for its condition.
func (c *collector) scaleCustom(a *autoscalingv2.HorizontalPodAutoscaler, history *autoscale.History,
	status *autoscalingv2.HorizontalPodAutoscalerStatus) (reason string, err error) {
	ref := a.Spec.ScaleTargetRef
	res := c.resourceOf(c.snap, schema.FromAPIVersionAndKind(ref.APIVersion, ref.Kind).Group, ref.Kind)
	if res == nil || res.Custom == nil || !res.Namespaced || !slices.Contains(res.Subresources, "scale") {
		return "FailedGetScale", fmt.Errorf("no CustomResourceDefinition gives %s a namespace and the subresource scale", ref.Kind)
	}
	q := c.request(res, a.Namespace, ref.Name)
	ctx, cancel := context.WithTimeout(q.ctx, scalePatience)
	defer cancel()
	q.ctx, q.subresource = ctx, "scale"
	scale, err := q.rescale(nil)
	if err != nil {
		return "FailedGetScale", err
	}
	status.CurrentReplicas, status.DesiredReplicas = scale.Status.Replicas, scale.Spec.Replicas
	in := autoscale.Input{Policy: policyOf(&a.Spec), Count: int(scale.Spec.Replicas), Now: time.Now()}
	if in.Count == 0 && in.Policy.Min > 0 {
		return "ScalingDisabled", errors.New("its target has no replicas")
	}
	if err := q.measure(&in, scale.Status.Selector); err != nil {
		return "InvalidSelector", err
	}
	decision := history.Decide(in)
	status.DesiredReplicas = int32(decision.Count)
	if decision.Count != in.Count {
		err := q.attempt(func() error {
			_, err := q.rescale(func(current kinds.Object) (kinds.Object, error) {
				if now := current.(*autoscalingv1.Scale); now.Spec.Replicas == scale.Spec.Replicas { // or else somebody has just scaled it
					now.Spec.Replicas = status.DesiredReplicas
				}
				return current, nil
			})
			return err
		})
		if err != nil {
			return "FailedUpdateScale", err
		}
	}
	if i := slices.IndexFunc(decision.Metrics, func(m *autoscale.MetricStatus) bool { return m.Value == nil }); i >= 0 {
		return "FailedGetMetrics", errors.New(decision.Metrics[i].String())
	}
	return "", nil
}

// measure adds the readings of a policy's metrics for the pods that a selector finds.
func (q *request) measure(in *autoscale.Input, text string) error {
	selector, err := labels.Parse(text)
	if err != nil || selector.Empty() {
		return fmt.Errorf("the scale of the %s has no valid selector: its definition needs labelSelectorPath, and its controller must fill that in", q.res.Kind)
	}
	reader := q.view()
	pods, err := reader.List(kinds.Lookup("", "Pod"), view.Query{Namespace: q.namespace})
	if err != nil {
		return err
	}
	pods = seq.Select(pods, func(o kinds.Object) bool {
		phase := o.(*corev1.Pod).Status.Phase
		return selector.Matches(labels.Set(o.GetLabels())) && o.GetDeletionTimestamp() == nil && phase != corev1.PodFailed && phase != corev1.PodSucceeded
	})
	in.Ready = len(seq.Select(pods, isReady))
	for _, m := range in.Policy.Metrics {
		reading := autoscale.Reading{Metric: m}
		if m.Query != "" {
			if reading.Total, err = q.Metric(q.ctx, q.namespace, m.Query); err != nil {
				reading.Problem = err.Error()
			}
		} else {
			reading.Samples = seq.Map(pods, func(pod kinds.Object) autoscale.Sample { return reader.Sample(pod.(*corev1.Pod), m, in.Now) })
		}
		in.Readings = append(in.Readings, reading)
	}
	return nil
}

// policyOf returns the scaling policy for the spec of an autoscaler, which has its defaults.
func policyOf(spec *autoscalingv2.HorizontalPodAutoscalerSpec) *model.ScalingPolicy {
	p := &model.ScalingPolicy{Enabled: true, Min: int64(*cmp.Or(spec.MinReplicas, new(int32(1)))), Max: int64(spec.MaxReplicas)}
	add := func(m model.ScalingMetric, target autoscalingv2.MetricTarget, unit float64) {
		switch {
		case target.AverageValue != nil:
			m.Average = target.AverageValue.AsApproximateFloat64() / unit
		case target.AverageUtilization != nil:
			m.Percent = int(*target.AverageUtilization)
		case target.Value != nil:
			m.Value = target.Value.AsApproximateFloat64()
		}
		p.Metrics = append(p.Metrics, &m)
	}
	units := map[corev1.ResourceName]float64{corev1.ResourceCPU: 1e-3, corev1.ResourceMemory: 1 << 20}
	for _, m := range spec.Metrics {
		if r := m.Resource; r != nil {
			add(model.ScalingMetric{Name: string(r.Name)}, r.Target, cmp.Or(units[r.Name], 1))
		} else if r := m.ContainerResource; r != nil {
			add(model.ScalingMetric{Name: string(r.Name), Task: r.Container}, r.Target, cmp.Or(units[r.Name], 1))
		} else if e := m.External; e != nil {
			selector, _ := metav1.LabelSelectorAsSelector(cmp.Or(e.Metric.Selector, &metav1.LabelSelector{})) // nil if it is invalid
			query := autoscale.ExternalMetrics + "/" + e.Metric.Name + "?labelSelector=" + url.QueryEscape(fmt.Sprint(selector))
			add(model.ScalingMetric{Name: e.Metric.Name, Query: query}, e.Target, 1)
		}
	}
	behavior := optional.Value(spec.Behavior)
	p.Up, p.Down = paceOf(behavior.ScaleUp, autoscale.UpPace(p)), paceOf(behavior.ScaleDown, autoscale.DownPace(p))
	return p
}

// paceOf returns the usual pace with what some rules, which may be nil, say otherwise.
func paceOf(rules *autoscalingv2.HPAScalingRules, pace model.ScalingPace) *model.ScalingPace {
	r := optional.Value(rules)
	if r.StabilizationWindowSeconds != nil {
		pace.Window = time.Duration(*r.StabilizationWindowSeconds) * time.Second
	}
	if r.Tolerance != nil {
		pace.Tolerance = r.Tolerance.AsApproximateFloat64()
	}
	if r.SelectPolicy != nil {
		pace.Select = strings.ToLower(string(*r.SelectPolicy))
	}
	if len(r.Policies) > 0 {
		pace.Limits = seq.Map(r.Policies, func(p autoscalingv2.HPAScalingPolicy) *model.ScalingLimit {
			limit := &model.ScalingLimit{Instances: int(p.Value), Per: time.Duration(p.PeriodSeconds) * time.Second}
			if p.Type == autoscalingv2.PercentScalingPolicy {
				limit.Instances, limit.Percent = 0, limit.Instances
			}
			return limit
		})
	}
	return &pace
}

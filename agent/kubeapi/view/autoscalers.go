package view

import (
	"bytes"
	"context"
	"math"
	"slices"
	"strings"
	"time"

	autoscalingv1 "k8s.io/api/autoscaling/v1"
	autoscalingv2 "k8s.io/api/autoscaling/v2"
	corev1 "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/autoscale"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/podname"
)

// leaderPatience is the timeout for fetching an autoscaler's metric readings from the leader. After it, the status is shown without them.
const leaderPatience = time.Second

func autoscalerSource() source {
	return source{
		tables: append(workloadTables(), state.TableScaling),
		get:    completed((*Reader).autoscaler),
		touched: func(e *entry, names *nameSet) {
			for _, w := range e.workloads() {
				for row := range e.after.snap.ObjectsOfKind(kube.Autoscaling, "HorizontalPodAutoscaler", w.name.Namespace) {
					if bytes.Contains(row.Manifest, []byte(w.name.Name)) {
						names.add(row.Key.Namespace, row.Key.Name)
					}
				}
			}
		},
	}
}

// autoscaler fills in the status of a HorizontalPodAutoscaler of either API version.
func (r *Reader) autoscaler(o kinds.Object) {
	row := r.snap.Object(kube.Key{Namespace: o.GetNamespace(), Group: kube.Autoscaling, Kind: "HorizontalPodAutoscaler", Name: o.GetName()})
	s, index := r.autoscalerStatus(r.manifest(row).(*autoscalingv2.HorizontalPodAutoscaler))
	dependsOn(o, index)
	switch a := o.(type) {
	case *autoscalingv2.HorizontalPodAutoscaler:
		a.Status = s
	case *autoscalingv1.HorizontalPodAutoscaler:
		a.Status = autoscalingv1.HorizontalPodAutoscalerStatus{
			ObservedGeneration: s.ObservedGeneration, LastScaleTime: s.LastScaleTime, CurrentReplicas: s.CurrentReplicas, DesiredReplicas: s.DesiredReplicas,
		}
		for _, m := range s.CurrentMetrics {
			if m.Resource != nil && m.Resource.Name == corev1.ResourceCPU {
				a.Status.CurrentCPUUtilizationPercentage = m.Resource.Current.AverageUtilization
			}
		}
	}
}

func (r *Reader) autoscalerStatus(a *autoscalingv2.HorizontalPodAutoscaler) (s autoscalingv2.HorizontalPodAutoscalerStatus, index uint64) {
	s.ObservedGeneration = new(a.Generation)
	add := func(kind autoscalingv2.HorizontalPodAutoscalerConditionType, is bool, reason, message string) {
		s.Conditions = append(s.Conditions, autoscalingv2.HorizontalPodAutoscalerCondition{
			Type: kind, Status: truth(is), Reason: reason, Message: message, LastTransitionTime: a.CreationTimestamp,
		})
	}
	target := a.Spec.ScaleTargetRef
	if ScalesCustomKind(target) { // the leader's task adds the status
		return s, 0
	}
	var w *workload
	if i := slices.IndexFunc(workloadKinds[:], func(kind string) bool { return strings.EqualFold(kind, target.Kind) }); i >= 0 {
		w = r.workload(workloadKinds[i], Name{a.Namespace, target.Name})
	}
	if w == nil || w.group() == nil {
		add(autoscalingv2.AbleToScale, false, "FailedGetScale", "The "+target.Kind+" "+target.Name+" does not exist, or has no job yet.")
		return s, 0
	}
	g, c := w.group(), r.census(w)
	s.CurrentReplicas, s.DesiredReplicas = c.replicas, int32(g.Count)
	if events := r.snap.ScalingEvents(a.Namespace, w.job.ID); events != nil {
		if i := slices.IndexFunc(events.Groups[g.Name], func(e *model.ScalingEvent) bool { return e.Count != nil }); i >= 0 {
			s.LastScaleTime = new(at(int64(events.Groups[g.Name][i].Time)))
		}
	}
	add(autoscalingv2.AbleToScale, true, "ReadyForNewScale", "")
	if !g.Autoscaled() {
		add(autoscalingv2.ScalingActive, false, "ScalingDisabled", "The workload has no replicas, or its job has no scaling block.")
	} else if decision, err := r.decision(w); err != nil {
		add(autoscalingv2.ScalingActive, false, "FailedGetMetrics", "The leader's readings are not known: "+err.Error())
	} else if decision != nil {
		add(autoscalingv2.ScalingActive, true, "ValidMetricFound", decision.Reason)
		for _, spec := range a.Spec.Metrics {
			s.CurrentMetrics = append(s.CurrentMetrics, metricStatus(spec, decision.Metrics, g))
		}
	}
	return s, c.index
}

// ScalesCustomKind reports whether an autoscaler's target is of a kind that a CustomResourceDefinition has added.
func ScalesCustomKind(target autoscalingv2.CrossVersionObjectReference) bool {
	group, _, _ := strings.Cut(target.APIVersion, "/")
	return strings.Contains(group, ".")
}

// decision returns the autoscaler's latest decision for a workload, or nil.
func (r *Reader) decision(w *workload) (*autoscale.Status, error) {
	if r.cfg.Servers == nil || r.leaderProblem != nil {
		return nil, r.leaderProblem
	}
	ctx, cancel := context.WithTimeout(r.cfg.Context, leaderPatience)
	defer cancel()
	out, err := msg.JobAutoscaling.Call(ctx, r.cfg.Servers, &msg.JobQuery{QueryOptions: msg.QueryOptions{Namespace: w.job.Namespace}, JobID: w.job.ID})
	if err != nil {
		if ctx.Err() != nil {
			r.leaderProblem = err
		}
		return nil, err
	}
	if i := slices.IndexFunc(out.Groups, func(s *autoscale.Status) bool { return s.Group == w.group().Name }); i >= 0 {
		return out.Groups[i], nil
	}
	return nil, nil
}

// metricStatus returns the current value of an autoscaler's metric. If there is none, it returns an empty entry, because
// clients match spec.metrics with status.currentMetrics by position.
func metricStatus(spec autoscalingv2.MetricSpec, readings []*autoscale.MetricStatus, g *model.TaskGroup) autoscalingv2.MetricStatus {
	out := autoscalingv2.MetricStatus{Type: spec.Type}
	if m := spec.Resource; m != nil {
		if v := resourceReading(readings, g, m.Name, ""); v != nil {
			out.Resource = &autoscalingv2.ResourceMetricStatus{Name: m.Name, Current: *v}
		}
	} else if m := spec.ContainerResource; m != nil {
		if v := resourceReading(readings, g, m.Name, m.Container); v != nil {
			out.ContainerResource = &autoscalingv2.ContainerResourceMetricStatus{Name: m.Name, Container: m.Container, Current: *v}
		}
	} else if m := spec.Pods; m != nil {
		if v := otherReading(readings, m.Metric.Name, m.Target); v != nil {
			out.Pods = &autoscalingv2.PodsMetricStatus{Metric: m.Metric, Current: *v}
		}
	} else if m := spec.Object; m != nil {
		if v := otherReading(readings, m.Metric.Name, m.Target); v != nil {
			out.Object = &autoscalingv2.ObjectMetricStatus{Metric: m.Metric, DescribedObject: m.DescribedObject, Current: *v}
		}
	} else if m := spec.External; m != nil {
		if v := otherReading(readings, m.Metric.Name, m.Target); v != nil {
			out.External = &autoscalingv2.ExternalMetricStatus{Metric: m.Metric, Current: *v}
		}
	}
	return choose(out == autoscalingv2.MetricStatus{Type: spec.Type}, autoscalingv2.MetricStatus{}, out)
}

func resourceReading(readings []*autoscale.MetricStatus, g *model.TaskGroup, name corev1.ResourceName, container string) *autoscalingv2.MetricValueStatus {
	for _, m := range readings {
		if m.Value == nil || m.Name != string(name) || strings.TrimSuffix(m.Task, "_") != container {
			continue
		}
		out, amount := &autoscalingv2.MetricValueStatus{}, *m.Value
		if m.Unit == "%" {
			out.AverageUtilization = new(int32(math.Round(amount)))
			amount *= float64(requested(g, name, m.Task)) / 100
		}
		n := int64(math.Round(amount))
		out.AverageValue = new(choose(name == corev1.ResourceCPU, millicores(n), megabytes(n)))
		return out
	}
	return nil
}

// requested returns the MHz or MB that a task requests. If task is "", it sums over the group's long-running tasks.
func requested(g *model.TaskGroup, name corev1.ResourceName, task string) (sum int) {
	for _, t := range g.Tasks {
		if t.Resources != nil && (t.Name == task || task == "" && lasts(t)) {
			sum += choose(name == corev1.ResourceCPU, t.Resources.CPU, t.Resources.MemoryMB)
		}
	}
	return sum
}

// otherReading finds a metric's reading under the name that the converter gave it, or else uses the ingress's request rate.
func otherReading(readings []*autoscale.MetricStatus, name string, target autoscalingv2.MetricTarget) *autoscalingv2.MetricValueStatus {
	plain := func(name string) string {
		return strings.TrimSuffix(podname.Sanitize(name, "", len(name)), "-per-second")
	}
	i := slices.IndexFunc(readings, func(m *autoscale.MetricStatus) bool { return plain(m.Name) == plain(name) })
	if i < 0 {
		i = slices.IndexFunc(readings, func(m *autoscale.MetricStatus) bool { return m.Name == model.MetricRequests })
	}
	if i < 0 || readings[i].Value == nil {
		return nil
	}
	value := resource.NewMilliQuantity(int64(*readings[i].Value*1000), resource.DecimalSI)
	if target.AverageValue != nil {
		return &autoscalingv2.MetricValueStatus{AverageValue: value}
	}
	return &autoscalingv2.MetricValueStatus{Value: value}
}

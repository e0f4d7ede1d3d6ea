package validate

import (
	autoscalingv2 "k8s.io/api/autoscaling/v2"
	"k8s.io/apimachinery/pkg/api/resource"

	"github.com/steppe-project/steppe/internal/optional"
)

// The longest times of an autoscaler's behavior, in seconds.
const longestWindow, longestPeriod = 3600, 1800

func (c checker) autoscaler(s *autoscalingv2.HorizontalPodAutoscalerSpec) {
	atLeast(c.at("minReplicas"), s.MinReplicas, 0)
	atLeast(c.at("maxReplicas"), &s.MaxReplicas, max(1, optional.Value(s.MinReplicas)))
	c.at("scaleTargetRef", "kind").require(s.ScaleTargetRef.Kind != "", "")
	c.at("scaleTargetRef", "name").require(s.ScaleTargetRef.Name != "", "")
	c.at("metrics").each(len(s.Metrics), func(c checker, i int) { c.metric(&s.Metrics[i]) })
	c.at("behavior", "scaleUp").pace(optional.Value(s.Behavior).ScaleUp)
	c.at("behavior", "scaleDown").pace(optional.Value(s.Behavior).ScaleDown)
}

func (c checker) metric(m *autoscalingv2.MetricSpec) {
	c.exactlyOne(*m, "metric source")
	source := func(c checker, kind autoscalingv2.MetricSourceType, name string, t *autoscalingv2.MetricTarget) {
		c.want(m.Type == kind, m.Type, "it goes only with the type %s", kind)
		c.require(name != "", "the metric needs a name")
		c.at("target").target(t)
	}
	switch {
	case m.Resource != nil:
		source(c.at("resource"), autoscalingv2.ResourceMetricSourceType, string(m.Resource.Name), &m.Resource.Target)
	case m.ContainerResource != nil:
		source(c.at("containerResource"), autoscalingv2.ContainerResourceMetricSourceType, string(m.ContainerResource.Name), &m.ContainerResource.Target)
	case m.Pods != nil:
		source(c.at("pods"), autoscalingv2.PodsMetricSourceType, m.Pods.Metric.Name, &m.Pods.Target)
	case m.Object != nil:
		source(c.at("object"), autoscalingv2.ObjectMetricSourceType, m.Object.Metric.Name, &m.Object.Target)
	case m.External != nil:
		source(c.at("external"), autoscalingv2.ExternalMetricSourceType, m.External.Metric.Name, &m.External.Target)
	}
}

func (c checker) target(t *autoscalingv2.MetricTarget) {
	oneOf(c.at("type"), t.Type, autoscalingv2.UtilizationMetricType, autoscalingv2.ValueMetricType, autoscalingv2.AverageValueMetricType)
	c.require(t.Value != nil || t.AverageValue != nil || t.AverageUtilization != nil, "one of value, averageValue and averageUtilization")
	atLeast(c.at("averageUtilization"), t.AverageUtilization, 1)
	c.at("value").positive(t.Value)
	c.at("averageValue").positive(t.AverageValue)
}

func (c checker) positive(q *resource.Quantity) {
	if q != nil {
		c.want(q.Sign() > 0, q.String(), "must be positive")
	}
}

func (c checker) pace(r *autoscalingv2.HPAScalingRules) {
	if r == nil {
		return
	}
	between(c.at("stabilizationWindowSeconds"), r.StabilizationWindowSeconds, 0, longestWindow)
	oneOf(c.at("selectPolicy"), optional.Value(r.SelectPolicy), "", "Max", "Min", "Disabled")
	c.at("policies").each(len(r.Policies), func(c checker, i int) {
		oneOf(c.at("type"), r.Policies[i].Type, autoscalingv2.PodsScalingPolicy, autoscalingv2.PercentScalingPolicy)
		atLeast(c.at("value"), &r.Policies[i].Value, 1)
		between(c.at("periodSeconds"), &r.Policies[i].PeriodSeconds, 1, longestPeriod)
	})
}

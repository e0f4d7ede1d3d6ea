package kubernetes

import (
	"cmp"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// metricSpec is a metric of a HorizontalPodAutoscaler.
type metricSpec struct {
	origin
	Type                                                string
	Resource, ContainerResource, Pods, Object, External *metricSource
}

// metricSource has the fields of all types of metric.
type metricSource struct {
	origin
	Name, Container string
	DescribedObject objectReference
	Metric          struct {
		Name     string
		Selector *selector
	}
	Target struct {
		Type, Value, AverageValue string
		AverageUtilization        int
		// In v2beta1, the target of an Object metric is the object.
		APIVersion string `key:"apiVersion"`
		Kind, Name string
	}

	// autoscaling/v2beta1
	MetricName                                    string
	Selector, MetricSelector                      *selector
	TargetAverageUtilization                      int
	TargetValue, TargetAverageValue, AverageValue string
}

func (s *metricSource) metricName() string { return cmp.Or(s.Metric.Name, s.MetricName) }

func (s *metricSource) selector() *selector {
	return cmp.Or(s.Metric.Selector, s.Selector, s.MetricSelector, &selector{})
}

var (
	prometheusName = lazy.Regexp(`^[a-zA-Z_:][a-zA-Z0-9_:]*$`)
	notInLabelName = lazy.Regexp(`[^a-zA-Z0-9_]`)
	// requestRate matches the usual names of requests-per-second metrics.
	requestRate = lazy.Regexp(`(?i)(requests?|hits)([-_]per[-_]second|[-_]rate)?$|(^|[-_])[qr]ps$`)
)

// metrics returns the autoscaler's metrics that can be measured.
func (a *autoscaler) metrics() (out []*model.ScalingMetric) {
	s := a.spec
	percent := cmp.Or(s.TargetCPUUtilizationPercentage, s.CPUUtilization.TargetPercentage)
	if percent > 0 || len(s.Metrics) == 0 {
		m := &model.ScalingMetric{Name: model.MetricCPU, Percent: cmp.Or(percent, defaultCPUPercent)}
		a.noteRequests(s.line("targetCPUUtilizationPercentage"), m)
		out = append(out, m)
	}
	for _, spec := range s.Metrics {
		m := a.metric(spec)
		if m == nil {
			continue
		}
		if slices.ContainsFunc(out, func(o *model.ScalingMetric) bool { return o.Name == m.Name && o.Task == m.Task }) {
			a.note(spec.line(""), refused, "the metric %s has a target already: delete one", m.Name)
			continue
		}
		out = append(out, m)
	}
	return out
}

// metric converts one metric of the autoscaler. If that is not possible, it reports why and returns nil.
func (a *autoscaler) metric(spec metricSpec) *model.ScalingMetric {
	kind := a.oneOf(spec.origin, "type", spec.Type, "Resource", "ContainerResource", "Pods", "Object", "External")
	s := map[string]*metricSource{
		"Resource": spec.Resource, "ContainerResource": spec.ContainerResource, "Pods": spec.Pods, "Object": spec.Object, "External": spec.External,
	}[kind]
	if s == nil {
		a.fail(spec.line("type"), "a metric of type %s needs the field %s", kind, strings.ToLower(kind[:1])+kind[1:])
		return nil
	}
	m := a.target(s)
	if strings.HasSuffix(kind, "Resource") {
		return a.resourceMetric(s, m)
	}
	switch {
	case s.metricName() == "":
		a.fail(s.line(""), "the metric needs a name")
	case m.Percent > 0:
		a.fail(s.line("target"), "only processor and memory have a utilization: write averageValue")
	case a.adapterOf(kind) != "":
		return a.adapterMetric(kind, s, m)
	case kind == "Pods":
		return a.podMetric(s, m)
	default:
		return a.outsideMetric(s, m)
	}
	return nil
}

// target returns a ScalingMetric in which only the target value is filled in.
func (a *autoscaler) target(s *metricSource) *model.ScalingMetric {
	line := s.line("target")
	m := &model.ScalingMetric{
		Percent: cmp.Or(s.Target.AverageUtilization, s.TargetAverageUtilization),
		Average: a.quantity(line, "averageValue", cmp.Or(s.Target.AverageValue, s.TargetAverageValue, s.AverageValue)),
		Value:   a.quantity(line, "value", cmp.Or(s.Target.Value, s.TargetValue)),
	}
	// Kubernetes goes by the values that are set, whatever the type says.
	switch {
	case m.Average > 0:
		return &model.ScalingMetric{Average: m.Average}
	case m.Percent > 0:
		return &model.ScalingMetric{Percent: m.Percent}
	case m.Value == 0:
		a.fail(line, "the target needs an averageUtilization, an averageValue or a value above 0")
	}
	return m
}

func (a *autoscaler) resourceMetric(s *metricSource, m *model.ScalingMetric) *model.ScalingMetric {
	unit, known := map[string]float64{model.MetricCPU: 1e-3, model.MetricMemory: mebibyte}[s.Name]
	switch {
	case !known:
		a.note(s.line("name"), refused, "the resource %q is not measured: write cpu or memory", s.Name)
		return nil
	case m.Value > 0:
		a.fail(s.line("target"), "the target of a resource is averageUtilization or averageValue")
	case s.Container != "" && !slices.ContainsFunc(a.of.containers(), func(c container) bool { return c.Name == s.Container }):
		a.note(s.line("container"), refused, "%s has no container %q: write the name of one", a.of.place.Object, s.Container)
		return nil
	}
	m.Name = s.Name
	m.Task = taskName(s.Container)
	m.Average /= unit
	a.noteRequests(s.line(""), m)
	return m
}

// noteRequests adds notes where resource utilization is computed differently than in Kubernetes.
func (a *autoscaler) noteRequests(line int, m *model.ScalingMetric) {
	if m.Name == model.MetricCPU {
		a.note(line, differs, "cpu: 1000m count as 1000 MHz, which is less than most cores, so the count rises earlier; steppe stats shows what the pods use")
	}
	for _, c := range a.of.pod.Containers {
		counts := m.Percent > 0 && (m.Task == "" || m.Task == taskName(c.Name))
		if counts && cmp.Or(c.Resources.Requests[m.Name], c.Resources.Limits[m.Name]) == "" {
			a.note(line, differs, "the container %q requests no %s, so the percentage is of the default request: write resources.requests.%[2]s",
				c.Name, m.Name)
		}
	}
}

// podMetric has the nodes scrape the metric that an adapter would fetch from Prometheus.
func (a *autoscaler) podMetric(s *metricSource, m *model.ScalingMetric) *model.ScalingMetric {
	// This is the metrics adapters' naming convention for the rate of a counter.
	m.Name = strings.TrimSuffix(strings.ReplaceAll(s.metricName(), "-", "_"), "_per_second")
	m.Port = a.of.metricsPort()
	m.Path = a.of.meta.Annotations["prometheus.io/path"]
	m.Labels = s.selector().MatchLabels
	line := s.line("metric")
	switch {
	case m.Average == 0:
		a.fail(s.line("target"), "the target of a Pods metric is averageValue")
	case !prometheusName().MatchString(m.Name):
		a.note(line, refused, "%q is no name of a metric in Prometheus' format: write the name that the pods serve", s.metricName())
	case m.Port == "":
		a.note(line, refused, "it is unknown where the pods serve %s: give them the annotation prometheus.io/port", m.Name)
	case len(s.selector().MatchExpressions) > 0:
		a.note(line, refused, "the series of a pod's metric are chosen by equal labels: write matchLabels")
	default:
		a.note(line, differs, "no adapter is asked: nodes read %s, or the rate of %[1]s_total, from port %s of each pod", m.Name, m.Port)
		return m
	}
	return nil
}

// metricsPort returns the number of the port at which the pods serve metrics, or "" if that is unknown.
func (w *workload) metricsPort() string {
	annotated := w.meta.Annotations["prometheus.io/port"]
	if _, err := strconv.ParseUint(annotated, 10, 16); err == nil {
		return annotated
	}
	var ports []containerPort
	for _, c := range w.containers() {
		ports = append(ports, c.Ports...)
	}
	for _, p := range ports {
		if len(ports) == 1 || annotated != "" && p.Name == annotated || annotated == "" && strings.Contains(p.Name, "metrics") {
			return strconv.Itoa(p.ContainerPort)
		}
	}
	return ""
}

// outsideMetric converts an Object or External metric. It uses the ingress's request rate where possible, and a Prometheus query otherwise.
func (a *autoscaler) outsideMetric(s *metricSource, m *model.ScalingMetric) *model.ScalingMetric {
	line := s.line("metric")
	kind := cmp.Or(s.DescribedObject.Kind, s.Target.Kind)
	if hasWord("Ingress HTTPRoute", kind) && requestRate().MatchString(s.metricName()) {
		if len(a.of.routes) == 0 {
			a.note(line, refused, "no route leads to %s, so it has no requests to count: apply its %s together with this object", a.of.place.Object, kind)
			return nil
		}
		a.note(line, differs, "%s: the ingress counts the requests a second of all routes of job %q", s.metricName(), a.of.id)
		m.Name = model.MetricRequests
		return m
	}
	m.Name = strings.ReplaceAll(s.metricName(), "-", "_")
	if !prometheusName().MatchString(m.Name) {
		a.note(line, refused, "only Prometheus is asked for outside metrics, and %q is no name of one of its metrics: write the name that it has there",
			s.metricName())
		return nil
	}
	matchers := a.matchers(s.selector())
	if kind != "" {
		matchers = append(matchers, matcher(strings.ToLower(kind), "=", cmp.Or(s.DescribedObject.Name, s.Target.Name)))
	}
	m.Query = fmt.Sprintf("sum(%s{%s})", m.Name, strings.Join(matchers, ","))
	a.note(line, differs, "no adapter is asked: the Prometheus of the servers' autoscaling block gets the query %s", m.Query)
	return m
}

func matcher(key, operator, value string) string {
	return notInLabelName().ReplaceAllString(key, "_") + operator + strconv.Quote(value)
}

// matchers returns a selector in PromQL.
func (a *autoscaler) matchers(s *selector) (out []string) {
	for _, key := range keys(s.MatchLabels) {
		out = append(out, matcher(key, "=", s.MatchLabels[key]))
	}
	for _, r := range s.MatchExpressions {
		values := seq.Map(r.Values, regexp.QuoteMeta)
		operator := a.oneOf(r.origin, "operator", r.Operator, "In", "NotIn", "Exists", "DoesNotExist")
		out = append(out,
			matcher(r.Key, map[string]string{"In": "=~", "NotIn": "!~", "Exists": "!=", "DoesNotExist": "="}[operator], strings.Join(values, "|")))
	}
	return out
}

// writeMetric adds a metric to a scaling block, in the short form if it has one.
func writeMetric(scaling *convert.Block, m *model.ScalingMetric) {
	// Quantities have at most nine decimal places; more come from the division.
	rounded := func(v float64) float64 { return math.Round(v*1e9) / 1e9 }
	switch {
	case m.Percent > 0 && m.Task == "":
		scaling.Set(m.Name, m.Percent)
		return
	case m.Name == model.MetricRequests && m.Average > 0 && m.Port+m.Query == "":
		scaling.Set(m.Name, rounded(m.Average))
		return
	}
	b := scaling.Add("metric", m.Name).Set("task", m.Task).Set("port", m.Port).Set("path", m.Path).Set("labels", m.Labels).Set("query", m.Query)
	switch {
	case m.Percent > 0:
		b.Set("percent", m.Percent)
	case m.Average > 0:
		b.Set("average", rounded(m.Average))
	default:
		b.Set("value", rounded(m.Value))
	}
}

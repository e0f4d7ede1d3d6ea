package kubernetes

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/model"
)

const (
	autoscalerKind = "HorizontalPodAutoscaler"
	// defaultCPUPercent is the target of an autoscaler that names no metric.
	defaultCPUPercent = 80
	// olderFields is the prefix of the annotations in which autoscaling/v1 stores the fields of later API versions.
	olderFields = "autoscaling.alpha.kubernetes.io/"
)

// autoscalerSpec has the fields of all API versions, because an applied object is stored without its apiVersion.
type autoscalerSpec struct {
	origin
	ScaleTargetRef           objectReference
	MinReplicas, MaxReplicas *int
	Metrics                  []metricSpec
	Behavior                 behavior

	// autoscaling/v1
	TargetCPUUtilizationPercentage int
	// extensions/v1beta1
	ScaleRef       objectReference
	CPUUtilization struct{ TargetPercentage int } `key:"cpuUtilization"`
}

type objectReference struct {
	origin
	APIVersion              string `key:"apiVersion"`
	Kind, Name, Subresource string
}

type behavior struct{ ScaleUp, ScaleDown *scalingRules }

type scalingRules struct {
	origin
	StabilizationWindowSeconds *int
	SelectPolicy, Tolerance    string
	Policies                   []struct {
		origin
		Type                 string
		Value, PeriodSeconds int
	}
}

// autoscaler is a HorizontalPodAutoscaler with its workload.
type autoscaler struct {
	*document
	spec     autoscalerSpec
	min, max int
	of       *workload
}

func (d *document) readAutoscaler() {
	a := &autoscaler{document: d}
	d.read(d.Spec, "spec", &a.spec)
	d.readAnnotation(olderFields+"metrics", &a.spec.Metrics)
	d.readAnnotation(olderFields+"behavior", &a.spec.Behavior)
	a.min = valueOr(a.spec.MinReplicas, 1)
	a.max = valueOr(a.spec.MaxReplicas, 0)
	if a.max < max(a.min, 1) {
		d.fail(a.spec.line("maxReplicas"), "maxReplicas must be at least %d", max(a.min, 1))
	}
	target := cmp.Or(a.spec.ScaleTargetRef, a.spec.ScaleRef)
	if target.Kind == "" || target.Name == "" {
		d.fail(a.spec.line("scaleTargetRef"), "scaleTargetRef needs the kind and the name of a workload")
	}
	line := target.line("name")
	i := slices.IndexFunc(d.all.workloads, func(w *workload) bool {
		return w.namespace == d.namespace && w.name == target.Name && strings.EqualFold(w.Kind, target.Kind)
	})
	switch group, _, _ := strings.Cut(target.APIVersion, "/"); {
	case strings.Contains(group, ".") && d.all.options.InCluster:
		a.checkForCustomKind(target)
	case !hasWord("deployment statefulset replicaset replicationcontroller", strings.ToLower(target.Kind)):
		d.note(target.line("kind"), refused, "scaleTargetRef: a %s has no replicas to change: name a Deployment or a StatefulSet", target.Kind)
	case i < 0 && d.all.cluster == nil:
		d.note(line, differs, "scaleTargetRef: these files have no %s %q, so it has no effect; if it should, name the workload's file beside %s",
			target.Kind, target.Name, d.place.File)
	case i < 0:
		d.note(line, differs, "scaleTargetRef: it takes effect when the %s %q is applied", target.Kind, target.Name)
	case d.all.workloads[i].scaler != nil:
		d.note(line, refused, "%s scales the same workload: delete one", d.all.workloads[i].scaler.place.Object)
	default:
		a.attach(d.all.workloads[i])
	}
}

// checkForCustomKind judges an autoscaler that is part of no job. The leader writes its target's subresource scale.
func (a *autoscaler) checkForCustomKind(target objectReference) {
	a.note(0, mapped, "scaling of the %s %q, from %d to %d replicas", target.Kind, target.Name, a.min, a.max)
	for _, m := range a.spec.Metrics {
		if m.Type == "Pods" || m.Type == "Object" {
			a.note(m.line("type"), refused, "a %s is scaled by Resource, ContainerResource and External metrics: write one of these", target.Kind)
		}
	}
}

func (a *autoscaler) attach(w *workload) {
	if w.count == 0 && a.min > 0 {
		a.note(0, dropped, "as in Kubernetes, it has no effect while %s has 0 replicas", w.place.Object)
		return
	}
	a.of = w
	w.scaler = a
	w.count = min(max(w.count, a.min), a.max)
	a.note(0, mapped, "scaling of job %q, from %d to %d instances", w.id, a.min, a.max)
}

// most returns the highest replica count that the workload can reach.
func (w *workload) most() int {
	if w.scaler == nil {
		return w.count
	}
	return w.scaler.max
}

// withoutOlderFields returns metadata without the annotations that are fields of an autoscaler or of its status.
func withoutOlderFields(m metadata) metadata {
	m.Annotations = maps.Clone(m.Annotations)
	maps.DeleteFunc(m.Annotations, func(key, _ string) bool { return strings.HasPrefix(key, olderFields) })
	return m
}

// readAnnotation reads an annotation that holds fields as JSON.
func (d *document) readAnnotation(key string, into any) {
	text := d.Metadata.Annotations[key]
	if text == "" {
		return
	}
	line := origin{child(d.node, "metadata", "annotations")}.line(key)
	roots, err := convert.Documents(convert.Source{Data: []byte(text)})
	if err != nil || len(roots) != 1 {
		d.giveUp(line, "the annotation %s is not JSON", key)
		return
	}
	asFields(roots[0], line)
	d.read(roots[0], key, into)
}

// asFields sets the line number of all nodes in a YAML tree, and lower-cases the first letter of its keys, which are
// capitalized in the behavior annotation.
func asFields(n *yaml.Node, line int) {
	n.Line = line
	for i, c := range n.Content {
		isKey := n.Kind == yaml.MappingNode && i%2 == 0
		if isKey && hasWord("ScaleUp ScaleDown StabilizationWindowSeconds SelectPolicy Tolerance Policies Type Value PeriodSeconds", c.Value) {
			c.Value = strings.ToLower(c.Value[:1]) + c.Value[1:]
		}
		asFields(c, line)
	}
}

func (a *autoscaler) write(b *convert.Block) {
	b.Set("min", a.min).Set("max", a.max)
	metrics := a.metrics()
	external := slices.ContainsFunc(metrics, func(m *model.ScalingMetric) bool { return m.Query != "" })
	if a.min == 0 && !external {
		a.note(a.spec.line("minReplicas"), refused, "minReplicas: without instances there is nothing to measure: write 1, or use idle in a job file's route")
	}
	for _, m := range metrics {
		writeMetric(b, m)
	}
	if rules := a.spec.Behavior.ScaleUp; rules != nil {
		a.writeRules(b.Add("up"), rules)
	}
	if rules := a.spec.Behavior.ScaleDown; rules != nil {
		a.writeRules(b.Add("down"), rules)
	}
}

func (a *autoscaler) writeRules(b *convert.Block, r *scalingRules) {
	if r.StabilizationWindowSeconds != nil {
		b.Set("window", seconds(*r.StabilizationWindowSeconds))
	}
	if r.Tolerance != "" {
		b.Set("tolerance", a.quantity(r.line("tolerance"), "tolerance", r.Tolerance))
	}
	if choice := a.oneOf(r.origin, "selectPolicy", r.SelectPolicy, "Max", "Min", "Disabled"); choice != "Max" {
		b.Set("select", strings.ToLower(choice))
	}
	for _, p := range r.Policies {
		if p.Type == "" || p.Value == 0 || p.PeriodSeconds == 0 {
			a.fail(p.line(""), "a policy needs a type, and a value and periodSeconds above 0")
		}
		unit := "instances"
		if a.oneOf(p.origin, "type", p.Type, "Pods", "Percent") == "Percent" {
			unit = "percent"
		}
		b.Add("limit").Set(unit, p.Value).Set("per", seconds(p.PeriodSeconds))
	}
}

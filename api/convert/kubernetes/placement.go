package kubernetes

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/model"
)

const nodeName = "${node.unique.name}"

// nodeLabels maps well-known Kubernetes node labels to the equivalent node attributes.
var nodeLabels = map[string]string{
	"kubernetes.io/hostname": nodeName, "metadata.name": nodeName,
	"kubernetes.io/os": "${attr.kernel.name}", "beta.kubernetes.io/os": "${attr.kernel.name}",
	"kubernetes.io/arch": "${attr.cpu.arch}", "beta.kubernetes.io/arch": "${attr.cpu.arch}",
	"topology.kubernetes.io/zone": "${node.datacenter}", "failure-domain.beta.kubernetes.io/zone": "${node.datacenter}",
}

func (w *workload) attribute(line int, label string) string {
	if label == "" {
		w.fail(line, "the key of the node's label is missing")
	} else if nodeLabels[label] == "" && !w.late() {
		w.note(line, differs, "a node's label is its meta: write client { meta = { %q = \"VALUE\" } } in its agent's file", label)
	}
	return cmp.Or(nodeLabels[label], "${meta."+label+"}")
}

func (w *workload) placement(job *convert.Block) {
	if w.pod.NodeName != "" {
		job.Add("constraint").Set("attribute", nodeName).Set("value", w.pod.NodeName)
	}
	for _, label := range keys(w.pod.NodeSelector) {
		r := requirement{origin{child(w.pod.node, "nodeSelector")}, label, "In", []string{w.pod.NodeSelector[label]}}
		w.compare(job, "constraint", r)
	}
	a := w.pod.Affinity.NodeAffinity
	w.anyOf(job, a.Required.NodeSelectorTerms)
	for _, p := range a.Preferred {
		if w.Kind == "DaemonSet" {
			w.note(p.Preference.line(""), dropped, "preference: a DaemonSet runs on every node that fits")
			continue
		}
		var blocks []*convert.Block
		for _, r := range p.Preference.requirements() {
			blocks = append(blocks, w.compare(job, "affinity", r)...)
		}
		for _, b := range blocks {
			b.Set("weight", max(1, p.Weight/len(blocks)))
		}
		if len(blocks) > 1 {
			w.note(p.Preference.line(""), differs, "preference: each comparison counts by itself, with a part of the weight")
		}
	}
	w.podRequirements(job)
	w.podPreferences(job)
}

func (t nodeTerm) requirements() []requirement {
	return slices.Concat(t.MatchExpressions, t.MatchFields)
}

// anyOf writes the constraints for node selector terms, of which a node must meet one.
func (w *workload) anyOf(job *convert.Block, terms []nodeTerm) {
	if all, ok := oneTerm(terms); ok {
		for _, r := range all {
			w.compare(job, "constraint", r)
		}
		return
	}
	var alternatives []string
	for _, t := range terms {
		var all []string
		for _, r := range t.requirements() {
			for _, c := range w.comparisons(r) {
				if strings.ContainsAny(r.Key+c.RTarget, "|& ") {
					w.fail(r.line("key"), "%q or one of its values is no label: use letters, digits, dashes and dots", r.Key)
				}
				all = append(all, strings.TrimSpace(c.LTarget+" "+cmp.Or(c.Operand, "=")+" "+c.RTarget))
			}
		}
		if all != nil { // an empty term matches no node
			alternatives = append(alternatives, strings.Join(all, " && "))
		}
	}
	job.Add("constraint").Set("operator", model.OperatorAnyOf).Set("value", cmp.Or(strings.Join(alternatives, " || "), nodeName+" is_not_set"))
}

// oneTerm returns requirements that say the same as the terms. There are such for one term, and for several values of one label.
func oneTerm(terms []nodeTerm) (all []requirement, ok bool) {
	if len(terms) == 0 {
		return nil, true
	}
	all = terms[0].requirements()
	for _, t := range terms[1:] {
		next := t.requirements()
		if len(all) != 1 || len(next) != 1 || all[0].Operator != "In" || next[0].Operator != "In" ||
			cmp.Or(nodeLabels[all[0].Key], all[0].Key) != cmp.Or(nodeLabels[next[0].Key], next[0].Key) {
			return nil, false
		}
		all[0].Values = slices.Concat(all[0].Values, next[0].Values)
	}
	return all, true
}

var operators = map[string]string{"NotIn": "!=", "Exists": model.OperatorIsSet, "DoesNotExist": model.OperatorIsNotSet, "Gt": ">", "Lt": "<"}

func (w *workload) compare(job *convert.Block, block string, r requirement) (added []*convert.Block) {
	for _, c := range w.comparisons(r) {
		added = append(added, job.Add(block).Set("attribute", c.LTarget).Set("operator", c.Operand).Set("value", c.RTarget))
	}
	return added
}

// comparisons returns what a node must meet for a requirement. An empty operator is =.
func (w *workload) comparisons(r requirement) (all []model.Constraint) {
	operator, values := operators[w.oneOf(r.origin, "operator", r.Operator, "In", "NotIn", "Exists", "DoesNotExist", "Gt", "Lt")], r.Values
	switch {
	case strings.Contains(r.Operator, "Exist"):
		values = []string{""}
	case len(values) == 0:
		w.fail(r.line("operator"), "the operator %s needs values", r.Operator)
	case operator == "" && len(values) > 1:
		operator = model.OperatorSetContainsAny
		values = []string{strings.Join(values, ",")}
	case operator == "" && values[0] == "": // for a label with an empty value, only test that it is set
		operator = model.OperatorIsSet
	}
	for _, v := range values {
		all = append(all, model.Constraint{LTarget: w.attribute(r.line(r.Key), r.Key), Operand: operator, RTarget: v})
	}
	return all
}

// reach reports whether a pod affinity term matches the workload's own pods, and whether it matches others that will not count.
func (w *workload) reach(t podTerm) (own, others bool) {
	found, _ := w.selected(t.LabelSelector)
	own = w.matches(t.LabelSelector, w.meta.Labels) && (t.Namespaces == nil || slices.Contains(t.Namespaces, w.namespace))
	if w.late() {
		foreign := slices.ContainsFunc(t.Namespaces, func(name string) bool { return name != w.namespace })
		return own, foreign || t.node != nil && child(t.node, "namespaceSelector").Kind == yaml.MappingNode
	}
	return own, !own || len(found) > 1 || len(t.Namespaces) > 1
}

func (w *workload) podRequirements(job *convert.Block) {
	for _, t := range w.pod.Affinity.PodAffinity.Required {
		if own, others := w.reach(t); !w.late() || others || own && w.count > 1 {
			w.note(t.line(""), refused, "podAffinity: it works only when applied, towards other workloads of the namespace: "+
				"put the containers in one pod, or give both the same nodeSelector")
		}
	}
	for _, t := range w.pod.Affinity.PodAntiAffinity.Required {
		own, others := w.reach(t)
		if others && w.late() {
			w.note(t.line(""), differs, "podAntiAffinity: the pods of other namespaces do not count")
		} else if others {
			w.note(t.line(""), refused, "podAntiAffinity: only the instances of one job avoid one another: give the workloads different nodeSelectors")
		}
		if !own {
			continue
		}
		w.distinct = true
		if attribute := w.attribute(t.line("topologyKey"), t.TopologyKey); attribute != nodeName {
			job.Add("constraint").Set("attribute", attribute).Set("operator", model.OperatorDistinctProperty)
		} else if w.Kind != "DaemonSet" {
			job.Add("constraint").Set("operator", model.OperatorDistinctHosts).Set("value", "true")
		}
	}
}

func (w *workload) podPreferences(job *convert.Block) {
	weights := map[string]int{}
	spread := func(t podTerm, weight int) {
		own, others := w.reach(t)
		if others && w.late() {
			w.note(t.line("labelSelector"), differs, "labelSelector: the pods of other namespaces do not count in the choice of a node")
		} else if others {
			w.note(t.line("labelSelector"), differs, "labelSelector: the instances of other jobs do not count in the choice of a node")
		}
		if own && w.Kind != "DaemonSet" {
			attribute := w.attribute(t.line("topologyKey"), t.TopologyKey)
			weights[attribute] = max(weights[attribute], weight, 1)
		}
	}
	for _, p := range w.pod.Affinity.PodAffinity.Preferred {
		own, others := w.reach(p.PodAffinityTerm)
		if !w.late() {
			w.note(p.PodAffinityTerm.line(""), dropped, "podAffinity: no node is preferred for the pods that it runs")
		} else if others || own && w.count > 1 {
			w.note(p.PodAffinityTerm.line(""), differs, "podAffinity: only the pods of the namespace's other workloads count")
		}
	}
	for _, p := range w.pod.Affinity.PodAntiAffinity.Preferred {
		spread(p.PodAffinityTerm, p.Weight)
	}
	for _, s := range w.pod.TopologySpreadConstraints {
		spread(podTerm{origin: s.origin, LabelSelector: s.LabelSelector, TopologyKey: s.TopologyKey}, 100)
		if w.oneOf(s.origin, "whenUnsatisfiable", s.WhenUnsatisfiable, "DoNotSchedule", "ScheduleAnyway") == "DoNotSchedule" {
			w.note(s.line("whenUnsatisfiable"), differs, "DoNotSchedule: instances are spread evenly, and beyond a skew of %d where room is short", s.MaxSkew)
		}
	}
	for _, attribute := range keys(weights) {
		job.Add("spread").Set("attribute", attribute).Set("weight", weights[attribute])
	}
}

// podAffinities writes how the pods of other workloads count. Constraints and spreads see to the workload's own.
func (w *workload) podAffinities(g *convert.Block) {
	add := func(t podTerm, avoid bool, weight int) {
		if w.late() && t.LabelSelector != nil && (t.Namespaces == nil || slices.Contains(t.Namespaces, w.namespace)) {
			b := g.Add("pod_affinity").Set("labels", w.selectorText(t.line("labelSelector"), t.LabelSelector))
			b.Set("attribute", w.attribute(t.line("topologyKey"), t.TopologyKey)).Set("avoid", avoid).Set("weight", weight)
		}
	}
	addAll := func(a podAffinity, avoid bool) {
		for _, t := range a.Required {
			add(t, avoid, 0)
		}
		for _, p := range a.Preferred {
			add(p.PodAffinityTerm, avoid, max(1, p.Weight))
		}
	}
	addAll(w.pod.Affinity.PodAffinity, false)
	addAll(w.pod.Affinity.PodAntiAffinity, true)
	for _, s := range w.pod.TopologySpreadConstraints {
		add(podTerm{origin: s.origin, LabelSelector: s.LabelSelector, TopologyKey: s.TopologyKey}, true, 100)
	}
}

type toleration struct {
	origin
	Key, Operator, Value, Effect string
	// TolerationSeconds is text, because it may be negative.
	TolerationSeconds string
}

func (w *workload) tolerations(g *convert.Block) {
	if !w.late() {
		if len(w.pod.Tolerations) > 0 {
			w.note(w.pod.line("tolerations"), differs, "tolerations: this job has none; a job file can have toleration blocks")
		}
		return
	}
	for _, t := range w.pod.Tolerations {
		w.oneOf(t.origin, "operator", t.Operator, "Equal", "Exists")
		if t.Effect == "PreferNoSchedule" { // no node has such a taint
			continue
		}
		b := g.Add("toleration").Set("key", t.Key).Set("value", t.Value).Set("effect", t.Effect)
		if n, err := strconv.ParseInt(t.TolerationSeconds, 10, 32); err == nil {
			b.Set("evict_after", seconds(max(1, int(n))))
		}
		if hasWord("node.kubernetes.io/not-ready node.kubernetes.io/unreachable", t.Key) && t.TolerationSeconds != "300" && w.Kind != "DaemonSet" {
			w.note(t.line("key"), differs, "%s: a lost node gets no taint, and its pods are replaced once it counts as down", t.Key)
		}
	}
	if w.pod.NodeName != "" { // such a pod does not meet Kubernetes' scheduler
		g.Add("toleration").Set("effect", model.TaintNoSchedule)
	}
}

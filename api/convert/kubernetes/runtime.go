package kubernetes

import (
	"cmp"
	"math"
	"slices"
	"strconv"

	"go.yaml.in/yaml/v3"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/model"
)

const runtimeClassKind, priorityClassKind = "RuntimeClass", "PriorityClass"

// systemPriorities are those of the classes that every cluster has.
var systemPriorities = map[string]int{"system-cluster-critical": 98, "system-node-critical": 100}

// classTerms is what a pod gets from its classes. As in Kubernetes, they are read when the pods change, so that a class alone changes no job.
type classTerms struct {
	Priority     int          `json:",omitempty"`
	NodeSelector labels       `json:",omitempty"`
	Tolerations  []toleration `json:",omitempty"`
	// CPU and MemoryMB are the runtime's overhead.
	CPU      int `json:",omitempty"`
	MemoryMB int `json:",omitempty"`
}

func (t classTerms) isZero() bool {
	return t.Priority+t.CPU+t.MemoryMB+len(t.NodeSelector)+len(t.Tolerations) == 0
}

// podClass returns a class of the files or else of the cluster, or nil.
func (c *converter) podClass(group, kind, name string) *yaml.Node {
	for _, n := range slices.Concat(c.podClasses, c.clusterObjects(group, kind)) {
		if nameOf(n) == name && cmp.Or(child(n, "kind").Value, kind) == kind {
			return n
		}
	}
	return nil
}

// applyClasses adds what the pod's classes say to its spec.
func (w *workload) applyClasses() {
	if !w.earlier && !w.keepsTerms {
		w.terms = classTerms{Priority: w.priority()}
		w.readRuntimeClass()
	}
	w.pod.NodeSelector = merged(w.pod.NodeSelector, w.terms.NodeSelector)
	w.pod.Tolerations = slices.Concat(w.pod.Tolerations, w.terms.Tolerations)
}

// priority returns the job's priority, or 0 for the default. Each tenfold value is three steps further from the default, and any
// is at least the ten steps away that preemption needs.
func (w *workload) priority() int {
	const gap, perPower = 10, 3
	name, line := w.pod.PriorityClassName, w.pod.line("priorityClassName")
	if name == "" || systemPriorities[name] != 0 {
		return systemPriorities[name]
	}
	class := w.all.podClass("scheduling.k8s.io", priorityClassKind, name)
	if class == nil {
		w.note(line, differs, "priorityClassName: there is no PriorityClass %q, so the pods have the default priority until they next change", name)
		return 0
	}
	value, err := strconv.ParseInt(child(class, "value").Value, 10, 32)
	if value == 0 || err != nil {
		return 0
	}
	if child(class, "preemptionPolicy").Value == "Never" && value > 0 {
		w.note(line, differs, "priorityClassName: the scheduler's configuration decides whether the pods preempt others, and not the class")
	}
	steps := gap + math.Round(perPower*math.Log10(math.Abs(float64(value))))
	return model.DefaultPriority + int(math.Copysign(steps, float64(value)))
}

func (w *workload) readRuntimeClass() {
	if w.pod.RuntimeClassName == "" {
		return
	}
	class, line := w.all.podClass("node.k8s.io", runtimeClassKind, w.pod.RuntimeClassName), w.pod.line("runtimeClassName")
	if class == nil {
		return
	}
	for _, p := range pairs(child(class, "scheduling", "nodeSelector")) {
		if own, has := w.pod.NodeSelector[p.key.Value]; has && own != p.value.Value {
			w.note(line, refused, "runtimeClassName: the class asks for nodes with %s=%s, and nodeSelector for another value: delete that",
				p.key.Value, p.value.Value)
		}
		w.terms.NodeSelector = merged(w.terms.NodeSelector, labels{p.key.Value: p.value.Value})
	}
	for _, n := range child(class, "scheduling", "tolerations").Content {
		field := func(key string) string { return child(n, key).Value }
		w.terms.Tolerations = append(w.terms.Tolerations, toleration{
			Key: field("key"), Operator: field("operator"), Value: field("value"), Effect: field("effect"), TolerationSeconds: field("tolerationSeconds"),
		})
	}
	overhead := func(name string, unit float64) int {
		return units(w.quantity(line, "the class's overhead", child(class, "overhead", "podFixed", name).Value), unit)
	}
	w.terms.CPU, w.terms.MemoryMB = overhead("cpu", 1e-3), overhead("memory", mebibyte)
}

// runtime writes the handler of the pod's RuntimeClass. A name for which neither the files nor the cluster have a class is
// taken as the handler itself. Either way, the pod is placed only where that handler exists.
func (t *task) runtime() {
	handler := t.pod.RuntimeClassName
	if handler == "" {
		return
	}
	if class := t.all.podClass("node.k8s.io", runtimeClassKind, handler); class != nil {
		handler = child(class, "handler").Value
	} else {
		t.note(t.pod.line("runtimeClassName"), mapped,
			"runtimeClassName: there is no RuntimeClass %q, so the pod needs a node with a runtime of that name", handler)
	}
	t.config.Set("runtime", convert.Setting(handler))
}

package kubernetes

import (
	"slices"

	"go.yaml.in/yaml/v3"

	"github.com/steppe-project/steppe/api/convert"
)

const runtimeClassKind = "RuntimeClass"

// runtime writes the handler of the pod's RuntimeClass. A name for which neither the files nor the cluster have a class is
// taken as the handler itself. Either way, the pod is placed only where that handler exists.
func (t *task) runtime() {
	name := t.pod.RuntimeClassName
	if name == "" {
		return
	}
	handler, line := name, t.pod.line("runtimeClassName")
	classes := slices.Concat(t.all.runtimeClasses, t.all.clusterObjects("node.k8s.io", runtimeClassKind))
	if i := slices.IndexFunc(classes, func(n *yaml.Node) bool { return nameOf(n) == name }); i >= 0 {
		handler = child(classes[i], "handler").Value
		if len(child(classes[i], "scheduling").Content)+len(child(classes[i], "overhead").Content) > 0 {
			t.note(line, differs, "runtimeClassName: the class's scheduling and overhead have no effect; the pod runs where the runtime %q is", handler)
		}
	} else {
		t.note(line, mapped, "runtimeClassName: there is no RuntimeClass %q, so the pod needs a node with a runtime of that name", name)
	}
	t.config.Set("runtime", convert.Setting(handler))
}

package kubeapi

import (
	"fmt"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/optional"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
)

// checkRuntimeClass refuses a new Pod whose runtimeClassName is neither a class nor a runtime of any node. A workload is not refused,
// because its chart may bring the class later.
func (q *request) checkRuntimeClass(o kinds.Object) error {
	pod, ok := o.(*corev1.Pod)
	if !ok {
		return nil
	}
	name := optional.Value(pod.Spec.RuntimeClassName)
	if _, needsRuntime := footprint.Handler(footprint.Container, map[string]any{"runtime": name}); !needsRuntime {
		return nil
	}
	if q.snap.Object(kube.Key{Group: "node.k8s.io", Kind: "RuntimeClass", Name: name}) != nil {
		return nil
	}
	for n := range q.snap.Nodes(state.Range{}) {
		if slices.Contains(strings.Split(n.Attributes[footprint.AttrRuntimes], ","), name) {
			return nil
		}
	}
	err := fmt.Errorf("pod rejected: RuntimeClass %q not found, and no node has a runtime of that name: create the class first", name)
	return apierrors.NewForbidden(q.res.GroupResource(), q.name, err)
}

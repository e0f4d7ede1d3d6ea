package kubeapi

import (
	"bytes"
	"encoding/json"
	"maps"
	"slices"
	"sync"

	appsv1 "k8s.io/api/apps/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/agent/kubeapi/webhook"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model/kube"
)

// makers has the label by which each kind of workload marks the Pods and ReplicaSets that it has made.
var makers = []struct{ kind, label string }{
	{"Deployment", appsv1.DefaultDeploymentUniqueLabelKey},
	{"StatefulSet", appsv1.ControllerRevisionHashLabelKey},
	{"DaemonSet", appsv1.ControllerRevisionHashLabelKey},
}

// restoredSeen has, for each namespace, the state of its objects when dropRestored last found nothing to do there.
type restoredSeen map[string]kube.Basis

// dropRestored deletes the Pods and ReplicaSets that a restore has created without their owners, once their workload is back.
// In Kubernetes the workload would adopt them. Here it has pods of its own, so they would run twice.
func (c *collector) dropRestored(seen restoredSeen) {
	maps.DeleteFunc(seen, func(namespace string, _ kube.Basis) bool { return c.snap.Namespace(namespace) == nil })
	for ns := range c.snap.Namespaces(state.Range{}) {
		basis := c.snap.ObjectBasis(ns.Name)
		if seen[ns.Name] == basis {
			continue
		}
		c.isolate(namespaceKey(ns.Name), func() {
			rows := c.restoredIn(ns.Name)
			for _, row := range rows {
				c.delete(row.Key, row.UID, "")
			}
			if len(rows) == 0 {
				seen[ns.Name] = basis
			}
		})
	}
}

// restoredIn returns a namespace's objects that a workload's kind has made, and that one of that kind selects.
func (c *collector) restoredIn(namespace string) (rows []*kube.Object) {
	selectors := sync.OnceValue(func() map[string][]*metav1.LabelSelector { return c.makersSelectors(namespace) })
	for _, kind := range []kube.Key{{Kind: "Pod"}, {Group: kube.Apps, Kind: "ReplicaSet"}} {
		for row := range c.snap.ObjectsOfKind(kind.Group, kind.Kind, namespace) {
			if len(row.Owners) > 0 || row.DeleteTime != 0 || !bytes.Contains(row.Manifest, []byte(`-hash"`)) {
				continue
			}
			var o metav1.PartialObjectMetadata
			_ = json.Unmarshal(row.Manifest, &o) // without labels, nothing selects it
			for label, all := range selectors() {
				if o.Labels[label] != "" && slices.ContainsFunc(all, func(s *metav1.LabelSelector) bool { return webhook.Selects(s, o.Labels) }) {
					rows = append(rows, row)
					break
				}
			}
		}
	}
	return rows
}

// makersSelectors returns the selectors of a namespace's workloads, by the label with which these mark what they make.
func (c *collector) makersSelectors(namespace string) map[string][]*metav1.LabelSelector {
	selectors := map[string][]*metav1.LabelSelector{}
	for _, maker := range makers {
		for workload := range c.snap.ObjectsOfKind(kube.Apps, maker.kind, namespace) {
			shown, err := kinds.Lookup(kube.Apps, maker.kind).Show(workload)
			if err == nil && workload.DeleteTime == 0 && kinds.Selector(shown) != nil {
				selectors[maker.label] = append(selectors[maker.label], kinds.Selector(shown))
			}
		}
	}
	return selectors
}

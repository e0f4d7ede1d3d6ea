package kubeapi

import (
	"bytes"
	"encoding/json"

	appsv1 "k8s.io/api/apps/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/agent/kubeapi/webhook"
	"github.com/steppe-project/steppe/model/kube"
)

// makers has the label by which each kind of workload marks the Pods and ReplicaSets that it has made.
var makers = []struct{ kind, label string }{
	{"Deployment", appsv1.DefaultDeploymentUniqueLabelKey},
	{"StatefulSet", appsv1.ControllerRevisionHashLabelKey},
	{"DaemonSet", appsv1.ControllerRevisionHashLabelKey},
}

// dropRestored deletes the Pods and ReplicaSets that a restore has created without their owners, once their workload is back.
// In Kubernetes the workload would adopt them. Here it has pods of its own, so they would run twice.
func (c *collector) dropRestored() {
	for _, kind := range []kube.Key{{Kind: "Pod"}, {Group: kube.Apps, Kind: "ReplicaSet"}} {
		for row := range c.snap.ObjectsOfKind(kind.Group, kind.Kind, "") {
			if len(row.Owners) > 0 || row.DeleteTime != 0 || !bytes.Contains(row.Manifest, []byte(`-hash"`)) {
				continue
			}
			c.isolate(row.Key, func() {
				if c.hasWorkload(row) {
					c.delete(row.Key, row.UID, "")
				}
			})
		}
	}
}

// hasWorkload reports whether a workload selects an object that one of its kind has made.
func (c *collector) hasWorkload(row *kube.Object) bool {
	var o metav1.PartialObjectMetadata
	_ = json.Unmarshal(row.Manifest, &o) // without labels, nothing selects it
	for _, maker := range makers {
		if o.Labels[maker.label] == "" {
			continue
		}
		for workload := range c.snap.ObjectsOfKind(kube.Apps, maker.kind, row.Key.Namespace) {
			shown, err := kinds.Lookup(kube.Apps, maker.kind).Show(workload)
			if err != nil || workload.DeleteTime != 0 {
				continue
			}
			if selector := kinds.Selector(shown); selector != nil && webhook.Selects(selector, o.Labels) {
				return true
			}
		}
	}
	return false
}

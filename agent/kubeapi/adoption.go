package kubeapi

import (
	"bytes"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"sync"

	appsv1 "k8s.io/api/apps/v1"
	discoveryv1 "k8s.io/api/discovery/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/agent/kubeapi/view"
	"github.com/steppe-project/steppe/agent/kubeapi/webhook"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/model/kube"
)

// marks has the label by which each kind of workload marks the Pods and ReplicaSets that it has made. Without one, their names tell.
var marks = []struct{ group, kind, label string }{
	{kube.Apps, "Deployment", appsv1.DefaultDeploymentUniqueLabelKey},
	{kube.Apps, "StatefulSet", appsv1.ControllerRevisionHashLabelKey},
	{kube.Apps, "DaemonSet", appsv1.ControllerRevisionHashLabelKey},
	{kube.Apps, "ReplicaSet", ""},
	{"", "ReplicationController", ""},
}

// restoredSeen has, for each namespace, the state of its objects when dropRestored last found nothing to do there.
type restoredSeen map[string]kube.Basis

// dropRestored deletes the Pods, ReplicaSets and EndpointSlices that a restore has created without their owners, once the owner is back.
// In Kubernetes the owner would adopt them. Here it has its own, so pods would run twice.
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

// restoredIn returns a namespace's objects without an owner that are copies of what Steppe derives.
func (c *collector) restoredIn(namespace string) (rows []*kube.Object) {
	makers := sync.OnceValue(func() []maker { return c.makersIn(namespace) })
	for _, kind := range []kube.Key{{Kind: "Pod"}, {Group: kube.Apps, Kind: "ReplicaSet"}, {Group: kube.Discovery, Kind: "EndpointSlice"}} {
		for row := range c.snap.ObjectsOfKind(kind.Group, kind.Kind, namespace) {
			if len(row.Owners) > 0 || row.DeleteTime != 0 || !mayBeRestored(row) {
				continue
			}
			var o metav1.PartialObjectMetadata
			_ = json.Unmarshal(row.Manifest, &o) // without labels, nothing selects it
			if kind.Group == kube.Discovery {
				service := c.snap.KubeService(namespace, o.Labels[discoveryv1.LabelServiceName])
				if service != nil && service.Selector != nil && o.Labels[discoveryv1.LabelManagedBy] == view.SliceController {
					rows = append(rows, row) // its addresses are those of pods that no longer exist
				}
			} else if slices.ContainsFunc(makers(), func(m maker) bool { return m.made(row.Key, o.Labels) }) {
				rows = append(rows, row)
			}
		}
	}
	return rows
}

// mayBeRestored spares most objects the decoding, which every write to their namespace would repeat.
func mayBeRestored(row *kube.Object) bool {
	return bytes.Contains(row.Manifest, []byte(`-hash"`)) || bytes.Contains(row.Manifest, []byte(view.SliceController)) ||
		row.Key.Kind == "Pod" && generated().MatchString(row.Key.Name[strings.LastIndexByte(row.Key.Name, '-')+1:])
}

// maker is a workload that makes Pods or ReplicaSets.
type maker struct {
	name, mark string
	selector   *metav1.LabelSelector
}

// generated matches the random end of a pod's name, as Steppe and Kubernetes choose it.
var generated = lazy.Regexp(`^([0-9a-f]{8}|[bcdfghj-np-tv-xz24-9]{5})$`)

func (m maker) made(key kube.Key, labels map[string]string) bool {
	marked := labels[m.mark] != ""
	if m.mark == "" {
		end, named := strings.CutPrefix(key.Name, m.name+"-")
		marked = named && key.Kind == "Pod" && generated().MatchString(end)
	}
	return marked && webhook.Selects(m.selector, labels)
}

func (c *collector) makersIn(namespace string) (makers []maker) {
	for _, kind := range marks {
		for workload := range c.snap.ObjectsOfKind(kind.group, kind.kind, namespace) {
			shown, err := kinds.Lookup(kind.group, kind.kind).Show(workload)
			if err == nil && workload.DeleteTime == 0 && kinds.Selector(shown) != nil {
				makers = append(makers, maker{workload.Key.Name, kind.label, kinds.Selector(shown)})
			}
		}
	}
	return makers
}

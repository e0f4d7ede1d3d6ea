package view

import (
	"time"

	networkingv1 "k8s.io/api/networking/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model/kube"
)

// addressedSource describes how to read the objects of a kind whose status lists the nodes' addresses, such as Ingress.
func addressedSource[T kinds.Object](kind string, complete func(r *Reader, o T)) source {
	return source{
		tables: []state.Table{state.TableNodes},
		get:    completed(complete),
		touched: func(e *entry, names *nameSet) {
			if e.addressesChanged() {
				key, _ := kube.KeyOf("", kind, "")
				names.addRows(e.after.snap, key.Group, kind, "")
			}
		},
	}
}

func (r *Reader) ingress(o *networkingv1.Ingress) {
	if row := r.snap.Object(kube.Key{Group: kube.Networking, Kind: "Ingress", Namespace: o.Namespace, Name: o.Name}); row.Memo[kube.MemoForeign] != "" {
		return
	}
	o.Status = networkingv1.IngressStatus{}
	for _, address := range r.nodeAddresses() {
		o.Status.LoadBalancer.Ingress = append(o.Status.LoadBalancer.Ingress, networkingv1.IngressLoadBalancerIngress{IP: address})
	}
}

func (r *Reader) gateway(o *unstructured.Unstructured) {
	addresses := []any{}
	for _, address := range r.nodeAddresses() {
		addresses = append(addresses, map[string]any{"type": "IPAddress", "value": address})
	}
	programmed := condition(o, "Programmed", "", "")
	if len(addresses) == 0 {
		programmed = condition(o, "Programmed", "AddressNotAssigned", "No node is ready.")
	}
	o.Object["status"] = map[string]any{"addresses": addresses, "conditions": []any{condition(o, "Accepted", "", ""), programmed}}
}

// condition returns a Gateway API condition, which is true unless a failure reason is given.
func condition(o *unstructured.Unstructured, kind, against, message string) map[string]any {
	return map[string]any{
		"type": kind, "status": string(truth(against == "")), "reason": choose(against == "", kind, against), "message": message,
		"observedGeneration": o.GetGeneration(), "lastTransitionTime": o.GetCreationTimestamp().UTC().Format(time.RFC3339),
	}
}

func routeSource() source {
	return source{
		get: completed((*Reader).route),
		touched: func(e *entry, names *nameSet) {
			for row := range e.rows("", "Service") {
				names.addRows(e.after.snap, kube.Gateway, "HTTPRoute", row.Key.Namespace)
			}
		},
	}
}

// route marks an HTTPRoute as accepted by all its parents, because the converter rejects routes that would not be.
func (r *Reader) route(o *unstructured.Unstructured) {
	resolved := condition(o, "ResolvedRefs", "", "")
	for _, rule := range listAt(o.Object["spec"], "rules") {
		for _, ref := range listAt(rule, "backendRefs") {
			name, _ := fieldOf(ref, "name").(string)
			if r.snap.Object(kube.Key{Namespace: o.GetNamespace(), Kind: "Service", Name: name}) == nil {
				resolved = condition(o, "ResolvedRefs", "BackendNotFound", "There is no Service "+name+".")
			}
		}
	}
	parents := []any{}
	for _, ref := range listAt(o.Object["spec"], "parentRefs") {
		parents = append(parents, map[string]any{
			"parentRef": ref, "controllerName": "steppe.io/ingress", "conditions": []any{condition(o, "Accepted", "", ""), resolved},
		})
	}
	o.Object["status"] = map[string]any{"parents": parents}
}

func fieldOf(object any, key string) any {
	fields, _ := object.(map[string]any)
	return fields[key]
}

func listAt(object any, key string) []any {
	list, _ := fieldOf(object, key).([]any)
	return list
}

// Package older converts decoded JSON objects between API versions, in place. It infers the version from the fields that are
// present, because a manifest stored by `steppe apply` may not record it. It accepts strings in place of numbers.
package older

import (
	"fmt"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds/jsontree"
)

// take removes a field, and returns its value.
func take(object jsontree.Map, key string) any {
	value := object[key]
	delete(object, key)
	return value
}

// put sets the field at the end of a path, unless it is set already or value is nil.
func put(object jsontree.Map, value any, path ...string) {
	if object == nil || value == nil {
		return
	}
	last := len(path) - 1
	if parent := jsontree.Ensure(object, path[:last]...); parent[path[last]] == nil {
		parent[path[last]] = value
	}
}

// UpgradeIngress gives an Ingress the form of networking.k8s.io/v1.
func UpgradeIngress(object jsontree.Map) {
	spec := jsontree.At(object, "spec")
	put(spec, take(spec, "backend"), "defaultBackend")
	upgradeBackend(jsontree.At(spec, "defaultBackend"))
	for _, rule := range jsontree.Items(spec["rules"]) {
		for _, path := range jsontree.Items(jsontree.At(rule, "http")["paths"]) {
			upgradeBackend(jsontree.At(path, "backend"))
		}
	}
}

func upgradeBackend(backend jsontree.Map) {
	put(backend, take(backend, "serviceName"), "service", "name")
	port := take(backend, "servicePort")
	if _, isNumber := jsontree.Integer(fmt.Sprint(port)); isNumber {
		put(backend, port, "service", "port", "number")
	} else {
		put(backend, port, "service", "port", "name")
	}
}

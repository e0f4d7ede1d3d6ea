package kubernetes

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
)

// collectCustom keeps the definitions, and the objects whose kinds they or the cluster define.
func (c *converter) collectCustom() {
	inCluster := c.options.Defined
	c.options.Defined = nil // so that collect reports on the others
	defined := map[string]bool{kube.DefinitionKind: true}
	for _, d := range c.definitions {
		defined[child(d.node, "spec", "names", "kind").Value+"."+child(d.node, "spec", "group").Value] = true
	}
	for _, d := range slices.Concat(c.definitions, c.foreign) {
		apiVersion := child(d.node, "apiVersion").Value
		group, version, _ := strings.Cut(apiVersion, "/")
		kind := d.Kind + "." + group
		defined[kind] = defined[kind] || plainName().MatchString(group+version) && inCluster(apiVersion, d.Kind)
		if !defined[kind] {
			c.collect(d.place.File, d.node, d.Kind)
			continue
		}
		d.checkName(0, "metadata.name", d.name)
		namespace := cmp.Or(child(d.node, "metadata", "namespace").Value, c.options.Namespace, model.DefaultNamespace)
		object := dataOf(d.node, true).(plainObject)
		// These fields of an object that was saved from a cluster belong to that cluster.
		maps.DeleteFunc(plainAt(object, "metadata"), func(key string, _ any) bool { return hasWord("uid resourceVersion managedFields", key) })
		manifest, err := json.Marshal(object)
		if err != nil {
			d.fail(0, "%v", err)
		}
		d.note(0, differs, "it is stored in the Kubernetes API, and has an effect only if you run its controller")
		c.custom = append(c.custom, kube.Custom{Namespace: namespace, Kind: kind, Version: version, Name: d.name, Manifest: string(manifest)})
		c.result.Namespaces = append(c.result.Namespaces, namespace)
		c.unknown = append(c.unknown, d)
	}
}

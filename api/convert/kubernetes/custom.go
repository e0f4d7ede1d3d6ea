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

// storedKinds are the built-in kinds that take effect in the Kubernetes API, and not in a job.
const storedKinds = "Role ClusterRole RoleBinding ClusterRoleBinding APIService MutatingWebhookConfiguration ValidatingWebhookConfiguration " +
	"ResourceQuota LimitRange RuntimeClass IngressClass Endpoints EndpointSlice"

// mayStore reports whether an object goes to the Kubernetes API if that serves its kind. unmapped is the kind's rule, or nil.
func (c *converter) mayStore(group, kind string, unmapped *rule) bool {
	switch {
	case group == gatewayGroup, strings.Contains(group, ".") && !strings.HasSuffix(group, ".k8s.io"):
		return true
	case hasWord(storedKinds, kind):
		return c.options.InCluster
	}
	return strings.Contains(group, ".") && unmapped == nil && !slices.Contains(kinds, kind)
}

// collectCustom keeps the CustomResourceDefinitions, and the objects whose kind is defined by one of them or by the cluster.
func (c *converter) collectCustom() {
	inCluster := c.options.Defined
	c.options.Defined = nil // so that collect reports objects of undefined kinds instead of keeping them
	defined := map[string]bool{kube.DefinitionKind: true}
	for _, d := range c.definitions {
		defined[child(d.node, "spec", "names", "kind").Value+"."+child(d.node, "spec", "group").Value] = true
	}
	for _, d := range slices.Concat(c.definitions, c.foreign) {
		apiVersion := child(d.node, "apiVersion").Value
		group, version, named := strings.Cut(apiVersion, "/")
		if !named {
			group, version = "", group
		}
		kind := d.Kind + "." + group
		sign := d.Kind
		if kindGroups[d.Kind] == gatewayGroup { // the cluster serves these two kinds even without Gateway API's definitions
			sign = "GatewayClass"
		}
		defined[kind] = defined[kind] || plainName().MatchString(group+version) && inCluster(apiVersion, sign)
		if !defined[kind] || c.derivesEndpoints(d) || group == gatewayGroup && c.wasConverted(d) {
			c.collect(d.place.File, d.node, d.Kind)
			continue
		}
		if group != kube.RBAC || d.name == "" { // roles often have colons in their names, which the API checks
			d.checkName(0, "metadata.name", d.name)
		}
		namespace := c.namespaceOf(d)
		object := dataOf(d.node, true).(plainObject)
		// Drop the metadata that an exported object got from its original cluster, because it applies only there.
		maps.DeleteFunc(plainAt(object, "metadata"), func(key string, _ any) bool { return hasWord("uid resourceVersion managedFields", key) })
		manifest, err := json.Marshal(object)
		if err != nil {
			d.fail(0, "%v", err)
		}
		if hasWord(storedKinds, d.Kind) || group == gatewayGroup {
			d.note(0, mapped, "it is stored in the Kubernetes API")
		} else {
			d.note(0, differs, "it is stored in the Kubernetes API, and has an effect only if you run its controller")
		}
		c.custom = append(c.custom, kube.Custom{Namespace: namespace, Kind: kind, Version: version, Name: d.name, Manifest: string(manifest)})
		c.result.Namespaces = append(c.result.Namespaces, namespace)
		c.unknown = append(c.unknown, d)
	}
}

// wasConverted reports whether the cluster has an object as part of its jobs. It stays so when Gateway API's definitions are installed.
func (c *converter) wasConverted(d *document) bool {
	if c.cluster == nil {
		return false
	}
	records, err := c.cluster.Records(c.namespaceOf(d))
	c.err = cmp.Or(c.err, err)
	return slices.ContainsFunc(records, func(v *model.Variable) bool { return v.Path == d.recordPath() })
}

func (c *converter) namespaceOf(d *document) string {
	return cmp.Or(child(d.node, "metadata", "namespace").Value, c.options.Namespace, model.DefaultNamespace)
}

// derivesEndpoints reports whether an object is an Endpoints or EndpointSlice that clusters make by themselves, as in an export.
func (c *converter) derivesEndpoints(d *document) bool {
	label := func(key string) string { return child(d.node, "metadata", "labels", key).Value }
	switch d.Kind {
	case "EndpointSlice":
		return strings.HasSuffix(label("endpointslice.kubernetes.io/managed-by"), ".k8s.io") || label("kubernetes.io/service-name") == kube.APIService
	case "Endpoints":
		s := c.named[identity{"Service", c.namespaceOf(d), d.name}]
		return d.name == kube.APIService || s != nil && len(child(s.node, "spec", "selector").Content) > 0
	}
	return false
}

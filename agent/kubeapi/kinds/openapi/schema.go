// Package openapi describes resources in OpenAPI. kubectl explains fields and computes its patches from the
// description, and server-side apply merges by the same schemas.
package openapi

import (
	"maps"
	"reflect"
	"slices"
	"strings"

	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/kube-openapi/pkg/validation/spec"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds/jsontree"
)

// Extensions of a schema.
const (
	PreserveUnknown = "x-kubernetes-preserve-unknown-fields"
	IntOrString     = "x-kubernetes-int-or-string"
	Embedded        = "x-kubernetes-embedded-resource"
	ListType        = "x-kubernetes-list-type"
	ListKeys        = "x-kubernetes-list-map-keys"
	MapType         = "x-kubernetes-map-type"

	kindExtension = "x-kubernetes-group-version-kind"
	components    = "#/components/schemas/"
)

// Kubernetes declares the following properties in source comments, so reflection cannot find them.
const (
	// atomicTypes and atomicFields list the values that server-side apply replaces as a whole instead of merging. Each has a
	// single field manager.
	atomicTypes = `LabelSelector OwnerReference SecretReference FileKeySelector ObjectFieldSelector ResourceFieldSelector ConfigMapKeySelector
		SecretKeySelector NodeSelector NodeSelectorTerm ObjectReference LocalObjectReference TypedLocalObjectReference ServiceBackendPort Subject RoleRef`
	atomicFields = "PodSpec.nodeSelector ServiceSpec.selector ReplicationControllerSpec.selector"
)

// listKeys returns the fields that identify the items of a list.
func listKeys(f jsontree.Field) []any {
	switch f.Owner.Name() + "." + f.Name {
	case "Container.ports", "EphemeralContainerCommon.ports", "ServiceSpec.ports":
		return []any{f.MergeKey, "protocol"}
	case "PodSpec.topologySpreadConstraints":
		return []any{f.MergeKey, "whenUnsatisfiable"}
	case "ResourceRequirements.claims":
		return []any{"name"}
	}
	if f.MergeKey != "" {
		return []any{f.MergeKey}
	}
	return nil
}

// Schemas are schemas by their names, with all that they refer to.
type Schemas map[string]*spec.Schema

type named interface{ OpenAPIModelName() string }

// AddType adds the schema of a kind that has a Go type, and returns its name.
func (s Schemas) AddType(kind schema.GroupVersionKind, object any) string {
	s.Of(reflect.TypeOf(object))
	name := object.(named).OpenAPIModelName()
	s[name].AddExtension(kindExtension, []any{kindOf(kind)})
	return name
}

// AddSchema adds a kind's schema, and returns its name. The schema may omit apiVersion, kind and metadata.
func (s Schemas) AddSchema(kind schema.GroupVersionKind, root spec.Schema) string {
	root = s.complete(root, true)
	root.Extensions = maps.Clone(root.Extensions)
	root.AddExtension(kindExtension, []any{kindOf(kind)})
	parts := strings.Split(kind.Group, ".")
	slices.Reverse(parts)
	name := strings.Join(append(parts, kind.Version, kind.Kind), ".")
	s[name] = &root
	return name
}

// complete returns a copy of a schema in which each resource has its apiVersion, kind and metadata.
func (s Schemas) complete(in spec.Schema, isResource bool) spec.Schema {
	out := in
	out.Properties = map[string]spec.Schema{}
	for name, property := range in.Properties {
		out.Properties[name] = s.complete(property, false)
	}
	if in.Items != nil && in.Items.Schema != nil {
		out.Items = &spec.SchemaOrArray{Schema: new(s.complete(*in.Items.Schema, false))}
	}
	if more := in.AdditionalProperties; more != nil && more.Schema != nil {
		out.AdditionalProperties = &spec.SchemaOrBool{Allows: true, Schema: new(s.complete(*more.Schema, false))}
	}
	if isResource || in.Extensions[Embedded] == true {
		maps.Copy(out.Properties, s.structure(reflect.TypeFor[metav1.PartialObjectMetadata]()).Properties)
	}
	return out
}

func kindOf(kind schema.GroupVersionKind) map[string]any {
	return map[string]any{"group": kind.Group, "version": kind.Version, "kind": kind.Kind}
}

func ofType(name, format string) spec.Schema {
	return spec.Schema{SchemaProps: spec.SchemaProps{Type: []string{name}, Format: format}}
}

// Anything returns the schema of an object with any fields.
func Anything() spec.Schema {
	out := ofType("object", "")
	out.AddExtension(PreserveUnknown, true)
	return out
}

// Of returns the schema of a Go type. For a Kubernetes struct, it adds the schema to the set and returns a reference to it.
func (s Schemas) Of(t reflect.Type) spec.Schema {
	switch t = jsontree.Base(t); t.Kind() {
	case reflect.String:
		return ofType("string", "")
	case reflect.Bool:
		return ofType("boolean", "")
	case reflect.Int32, reflect.Int64:
		return ofType("integer", t.Kind().String())
	case reflect.Slice:
		if jsontree.Opaque(t) {
			return ofType("string", "byte")
		}
		return *spec.ArrayProperty(new(s.Of(t.Elem())))
	case reflect.Map:
		if t.Elem().Kind() == reflect.Interface {
			return Anything()
		}
		return *spec.MapProperty(new(s.Of(t.Elem())))
	}
	model, ok := reflect.New(t).Interface().(named)
	if !ok {
		return s.structure(t)
	}
	name := model.OpenAPIModelName()
	if s[name] == nil {
		s[name] = new(spec.Schema)
		*s[name] = s.structure(t)
	}
	// Wrap the reference in allOf, because OpenAPI 3.0 ignores the siblings of a $ref, such as a field's description.
	return spec.Schema{SchemaProps: spec.SchemaProps{AllOf: []spec.Schema{*spec.RefSchema(components + name)}}}
}

func (s Schemas) structure(t reflect.Type) spec.Schema {
	if jsontree.Opaque(t) {
		return opaque(t)
	}
	out := ofType("object", "")
	out.Description = descriptions(t)[""]
	for name, f := range jsontree.Fields(t) {
		out.SetProperty(name, s.field(f))
		if !f.Optional {
			out.Required = append(out.Required, name)
		}
	}
	slices.Sort(out.Required)
	if slices.Contains(strings.Fields(atomicTypes), t.Name()) {
		out.AddExtension(MapType, "atomic")
	}
	return out
}

func opaque(t reflect.Type) spec.Schema {
	switch t.Name() {
	case "Time", "MicroTime":
		return ofType("string", "date-time")
	case "IntOrString":
		return spec.Schema{SchemaProps: spec.SchemaProps{Format: "int-or-string", OneOf: []spec.Schema{ofType("integer", ""), ofType("string", "")}}}
	case "Quantity":
		return spec.Schema{SchemaProps: spec.SchemaProps{OneOf: []spec.Schema{ofType("string", ""), ofType("number", "")}}}
	}
	return ofType("object", "")
}

func descriptions(t reflect.Type) map[string]string {
	if documented, ok := reflect.New(t).Interface().(interface{ SwaggerDoc() map[string]string }); ok {
		return documented.SwaggerDoc()
	}
	return nil
}

func (s Schemas) field(f jsontree.Field) spec.Schema {
	out := s.Of(f.Type)
	out.Description = descriptions(f.Owner)[f.Name]
	if f.Strategy != "" {
		out.AddExtension("x-kubernetes-patch-strategy", f.Strategy)
	}
	if f.MergeKey != "" {
		out.AddExtension("x-kubernetes-patch-merge-key", f.MergeKey)
	}
	switch keys := listKeys(f); {
	case slices.Contains(strings.Fields(atomicFields), f.Owner.Name()+"."+f.Name):
		out.AddExtension(MapType, "atomic")
	case f.Name == "protocol" && (f.Owner.Name() == "ContainerPort" || f.Owner.Name() == "ServicePort"):
		out.Default = "TCP" // the protocol is part of a list's merge key, so it needs a default
	case f.Name == "name" && f.Owner.Name() == "LocalObjectReference":
		out.Default = "" // also part of a merge key, and Helm charts leave it empty
	case out.Items == nil:
	case keys != nil:
		out.AddExtension(ListType, "map")
		out.AddExtension(ListKeys, keys)
	case strings.Contains(f.Strategy, "merge"):
		out.AddExtension(ListType, "set")
	default:
		out.AddExtension(ListType, "atomic")
	}
	return out
}

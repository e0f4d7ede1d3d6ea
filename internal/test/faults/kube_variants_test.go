package faults

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
)

// openAPISchema is the part of a schema of OpenAPI 3 from which objects are made.
type openAPISchema struct {
	Ref                         string `json:"$ref"`
	Type, Format                string
	AllOf                       []*openAPISchema
	Items, AdditionalProperties *openAPISchema
	Properties                  map[string]*openAPISchema
	Required                    []string
	Enum                        []any
	Kinds                       []struct{ Group, Version, Kind string } `json:"x-kubernetes-group-version-kind"`
}

type schemas map[string]*openAPISchema

// variant is an object in which one field has been set.
type variant struct {
	path   string
	value  any
	object any
}

const badText = "Bad value!"

// plausible has valid values for the fields for which "a" or 1 is none, by their names, or by their parent's and theirs.
var plausible = map[string]any{
	"ip": "192.0.2.1", "hostIP": "192.0.2.1", "nameservers": "192.0.2.1", "externalIPs": "192.0.2.1", "loadBalancerIP": "192.0.2.1", "addresses": "192.0.2.1",
	"cidr": "192.0.2.0/24", "except": "192.0.2.0/25", "loadBalancerSourceRanges": "192.0.2.0/24", "port": 8080, "endPort": 9000, "nodePort": 30080,
	"mountPath": "/a", "nfs.path": "/a", "hostPath.path": "/a", "paths.path": "/a", "service.path": "/a", "url": "https://a.test/",
	"fieldPath": "metadata.name", "resource": "limits.cpu", "fieldRef.apiVersion": "v1", "paramKind.apiVersion": "v1", "paramKind.kind": "ConfigMap",
	"schedule": "1 2 3 4 *", "timeZone": "Europe/Berlin", "expirationSeconds": 3600, "progressDeadlineSeconds": 900, "expression": "true",
	"messageExpression": "'a'", "valueExpression": "'a'", "matchExpressions.operator": "Exists", "sysctls.name": "net.core.somaxconn",
	"initContainers.name": "first", "controller": "a.test/c", "managedBy": "a.test/b", "loadBalancerClass": "a.test/b", "webhooks.name": "c.d.test",
}

// resolve follows references, and returns the last part of the last one's name.
func (all schemas) resolve(s *openAPISchema) (_ *openAPISchema, name string) {
	for len(s.AllOf) == 1 || s.Ref != "" {
		if s.Ref == "" {
			s = s.AllOf[0]
			continue
		}
		name = s.Ref[strings.LastIndex(s.Ref, ".")+1:]
		s = all[strings.TrimPrefix(s.Ref, "#/components/schemas/")]
	}
	return s, name
}

// valuesFor returns values for a field without parts. The first is meant to be valid.
func valuesFor(s *openAPISchema, name, path string) []any {
	words := strings.Split(strings.ReplaceAll(path, "[]", ""), ".")
	usual := func(otherwise any) any {
		for _, key := range []string{strings.Join(words[max(0, len(words)-2):], "."), words[len(words)-1]} {
			if value, known := plausible[key]; known && fmt.Sprintf("%T", value) == fmt.Sprintf("%T", otherwise) {
				return value
			}
		}
		return otherwise
	}
	switch {
	case name == "Quantity":
		return []any{"2Gi", "-1"}
	case name == "IntOrString":
		return []any{usual(1), "50%", "http", -1}
	case name == "Time":
		return []any{"2001-02-03T04:05:06Z"}
	case name == "MicroTime":
		return []any{"2001-02-03T04:05:06.000007Z"}
	case s.Format == "byte":
		return []any{"YQ=="}
	case len(s.Enum) > 0 && !slices.Contains(s.Enum, usual("")):
		return append(slices.Clone(s.Enum), badText)
	case len(s.Enum) > 0:
		return slices.Concat([]any{usual("")}, s.Enum, []any{badText})
	case s.Type == "boolean":
		return []any{true, false}
	case s.Type == "integer":
		return []any{usual(1), 0, -1}
	}
	return []any{usual("a"), badText}
}

// least returns a value with only the fields that are required, and with a name if it can have one.
func (all schemas) least(s *openAPISchema, path string) any {
	s, name := all.resolve(s)
	switch {
	case s.Type == "array":
		return []any{all.least(s.Items, path+"[]")}
	case s.Type != "object":
		return valuesFor(s, name, path)[0]
	}
	object := map[string]any{}
	for key, part := range s.Properties {
		if slices.Contains(s.Required, key) || slices.Contains([]string{"name", "secretName", "image", "command"}, key) && part.Type != "" {
			object[key] = all.least(part, path+"."+key)
		}
	}
	return object
}

// variants returns the changes of a value, which may be nil, in each of its fields that skip lets through.
func (all schemas) variants(declared *openAPISchema, base any, path string, skip func(path string) bool) (list []variant) {
	if skip(path) {
		return nil
	}
	s, name := all.resolve(declared)
	if s.Type != "array" && s.Type != "object" {
		return seq.Map(valuesFor(s, name, path), func(value any) variant { return variant{path, value, value} })
	}
	if base == nil {
		base = all.least(declared, path)
	}
	if items, isList := base.([]any); isList {
		for _, v := range all.variants(s.Items, items[0], path+"[]", skip) {
			list = append(list, variant{v.path, v.value, append([]any{v.object}, items[1:]...)})
		}
		return list
	}
	parts, object := s.Properties, base.(map[string]any)
	if s.AdditionalProperties != nil {
		parts = map[string]*openAPISchema{"memory": s.AdditionalProperties, badText: s.AdditionalProperties}
	}
	for _, key := range seq.SortedKeys(parts) {
		for _, v := range all.variants(parts[key], object[key], path+"."+strings.ReplaceAll(key, badText, "BAD"), skip) {
			changed := maps.Clone(object)
			changed[key] = v.object
			list = append(list, variant{v.path, v.value, changed})
		}
	}
	return list
}

// flatten notes the values of a tree by their paths, which have no indexes.
func flatten(into map[string]string, path string, tree any) {
	object, _ := tree.(map[string]any)
	items, _ := tree.([]any)
	for _, key := range seq.SortedKeys(object) {
		flatten(into, path+"."+key, object[key])
	}
	for _, item := range items {
		flatten(into, path+"[]", item)
	}
	if len(object)+len(items) == 0 && tree != nil {
		into[path] += fmt.Sprint(tree, " ")
	}
}

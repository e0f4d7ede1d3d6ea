package custom

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/validation/field"
	"k8s.io/kube-openapi/pkg/validation/spec"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds/openapi"
	"github.com/steppe-project/steppe/agent/kubeapi/kinds/tree"
)

const (
	maxSchemaDepth = 48
	// maxAlternatives bounds the schemas that one value is held to, through allOf, anyOf, oneOf and not.
	maxAlternatives = 100

	// constraints may stand anywhere in a schema, and structure only outside of allOf, anyOf, oneOf and not.
	constraints = `type format title description example externalDocs enum pattern required properties items allOf anyOf oneOf not multipleOf
		minimum maximum exclusiveMinimum exclusiveMaximum minLength maxLength minItems maxItems uniqueItems minProperties maxProperties`
	structure = "default nullable additionalProperties " + celRules + " " + openapi.PreserveUnknown + " " + openapi.IntOrString + " " +
		openapi.Embedded + " " + openapi.ListType + " " + openapi.ListKeys + " " + openapi.MapType
	celRules = "x-kubernetes-validations"
)

// root checks a version's schema, and returns it if it is sound.
func (f *findings) root(path *field.Path, raw tree.Map) *Schema {
	if raw == nil {
		f.add(field.Required(path, "write type: object, with x-kubernetes-preserve-unknown-fields: true to allow any field"))
		return nil
	}
	before := len(f.errs)
	f.oneOf(path.Child("type"), fmt.Sprint(raw["type"]), "object")
	if raw["additionalProperties"] != nil {
		f.add(field.Forbidden(path.Child("additionalProperties"), "write x-kubernetes-preserve-unknown-fields at the root instead"))
	}
	f.keywords(path, raw, 1, nil)
	if len(f.errs) > before {
		return nil
	}
	s, err := ParseSchema(raw)
	if err != nil {
		f.add(field.Invalid(path, field.OmitValueType{}, err.Error()))
		return nil
	}
	f.node(path, &s.Root)
	if len(f.errs) == before {
		f.defaults(path, &s.checked)
	}
	return s
}

// keywords checks a schema before it is decoded. alternatives counts the schemas below the nearest allOf, anyOf, oneOf
// or not, and is nil outside of these.
func (f *findings) keywords(path *field.Path, raw tree.Map, depth int, alternatives *int) {
	if depth > maxSchemaDepth {
		f.add(field.Forbidden(path, fmt.Sprintf("a schema may be at most %d levels deep", maxSchemaDepth)))
		return
	}
	if alternatives != nil {
		if *alternatives++; *alternatives == maxAlternatives+1 {
			f.add(field.Forbidden(path, fmt.Sprintf("allOf, anyOf, oneOf and not may hold at most %d schemas for one field", maxAlternatives)))
		}
	}
	inner := alternatives
	if inner == nil {
		inner = new(int)
	}
	for _, key := range slices.Sorted(maps.Keys(raw)) {
		value, at := raw[key], path.Child(key)
		f.keyword(at, key, value, alternatives != nil)
		switch key {
		case "properties":
			for _, name := range slices.Sorted(maps.Keys(tree.At(value))) {
				f.keywords(at.Key(name), tree.At(value, name), depth+1, alternatives)
			}
		case "items", "additionalProperties":
			f.keywords(at, tree.At(value), depth+1, alternatives)
		case "not":
			f.keywords(at, tree.At(value), depth+1, inner)
		case "allOf", "anyOf", "oneOf":
			for i, item := range tree.Items(value) {
				f.keywords(at.Index(i), item, depth+1, inner)
			}
		}
	}
}

func (f *findings) keyword(path *field.Path, key string, value any, inAlternative bool) {
	isStructure := slices.Contains(strings.Fields(structure), key)
	text, _ := value.(string)
	switch {
	case isStructure && inAlternative:
		f.add(field.Forbidden(path, "it may not stand inside allOf, anyOf, oneOf or not"))
	case !isStructure && !slices.Contains(strings.Fields(constraints), key):
		f.add(field.Forbidden(path, "the schema of a custom resource has no such keyword"))
	case key == celRules:
		f.warn(celRules + " has no effect: rules in CEL are not evaluated")
	case key == "uniqueItems" && value == true:
		f.add(field.Forbidden(path, "write "+openapi.ListType+": set instead"))
	case key == "items" && tree.At(value) == nil:
		f.add(field.Invalid(path, field.OmitValueType{}, "must be one schema"))
	case key == "type":
		f.oneOf(path, text, "object", "array", "string", "integer", "number", "boolean")
	case key == openapi.ListType:
		f.oneOf(path, text, "atomic", "set", "map")
	case key == openapi.MapType:
		f.oneOf(path, text, "atomic", "granular")
	case key == "pattern":
		if _, err := regexp.Compile(text); err != nil {
			f.add(field.Invalid(path, text, err.Error()))
		}
	}
}

// node checks that a schema gives the type of every field.
func (f *findings) node(path *field.Path, s *spec.Schema) {
	switch free := is(s, openapi.IntOrString) || is(s, openapi.PreserveUnknown); {
	case len(s.Type) == 0 && !free:
		f.add(field.Required(path.Child("type"), "every field needs a type"))
	case s.Type.Contains("array") && items(s) == nil:
		f.add(field.Required(path.Child("items"), "an array needs the schema of its items"))
	case len(s.Properties) > 0 && values(s) != nil:
		f.add(field.Forbidden(path.Child("additionalProperties"), "an object has either properties or additionalProperties"))
	case is(s, openapi.Embedded) && !s.Type.Contains("object"):
		f.add(field.Invalid(path.Child("type"), strings.Join(s.Type, ""), "an embedded resource must be an object"))
	case s.Extensions[openapi.ListType] == "map":
		f.listKeys(path.Child(openapi.ListKeys), s)
	}
	children(path, s, f.node)
}

func (f *findings) listKeys(path *field.Path, s *spec.Schema) {
	keys, _ := s.Extensions.GetStringSlice(openapi.ListKeys)
	if len(keys) == 0 || items(s) == nil {
		f.add(field.Required(path, "a list of the type map is an array with keys"))
		return
	}
	for _, key := range keys {
		if t := items(s).Properties[key].Type; len(t) == 0 || t.Contains("object") || t.Contains("array") {
			f.add(field.Invalid(path, key, "must name a scalar property of the items"))
		}
	}
}

// defaults checks that each default is a valid value.
func (f *findings) defaults(path *field.Path, s *spec.Schema) {
	if s.Default != nil {
		value, at := runtime.DeepCopyJSONValue(s.Default), path.Child("default")
		budget := maxDefaults
		if !fill(value, s, &budget) {
			f.add(field.Forbidden(at, "with the defaults of its fields it is too large"))
			return
		}
		f.errs = append(f.errs, violations(at, value, s)...)
	}
	children(path, s, f.defaults)
}

func children(path *field.Path, s *spec.Schema, visit func(*field.Path, *spec.Schema)) {
	for _, name := range slices.Sorted(maps.Keys(s.Properties)) {
		visit(path.Child("properties").Key(name), new(s.Properties[name]))
	}
	if items(s) != nil {
		visit(path.Child("items"), items(s))
	}
	if values(s) != nil {
		visit(path.Child("additionalProperties"), values(s))
	}
}

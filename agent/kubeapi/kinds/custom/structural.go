package custom

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/validation/field"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds/jsontree"
	"github.com/steppe-project/steppe/agent/kubeapi/kinds/openapi"
)

const (
	maxSchemaDepth = 48
	// maxAlternatives limits the schemas that one value is validated against through allOf, anyOf, oneOf and not.
	maxAlternatives = 100

	// The keywords in constraints are allowed anywhere in a schema. Those in structure are allowed only outside of allOf,
	// anyOf, oneOf and not.
	constraints = `type format title description example externalDocs enum pattern required properties items allOf anyOf oneOf not multipleOf
		minimum maximum exclusiveMinimum exclusiveMaximum minLength maxLength minItems maxItems uniqueItems minProperties maxProperties`
	structure = "default nullable additionalProperties " + celRules + " " + openapi.PreserveUnknown + " " + openapi.IntOrString + " " +
		openapi.Embedded + " " + openapi.ListType + " " + openapi.ListKeys + " " + openapi.MapType
	celRules = "x-kubernetes-validations"
)

// root checks a version's schema, and returns it if it is sound.
func (f *findings) root(path *field.Path, raw jsontree.Map) *Schema {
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
	f.node(path, s)
	return s
}

// keywords checks a schema before it is decoded. alternatives counts the schemas below the nearest allOf, anyOf, oneOf
// or not, and is nil outside of these.
func (f *findings) keywords(path *field.Path, raw jsontree.Map, depth int, alternatives *int) {
	if depth > maxSchemaDepth {
		f.add(field.Forbidden(path, fmt.Sprintf("a schema may be at most %d levels deep", maxSchemaDepth)))
		return
	}
	if alternatives != nil {
		*alternatives++
		if *alternatives == maxAlternatives+1 {
			f.add(field.Forbidden(path, fmt.Sprintf("allOf, anyOf, oneOf and not may hold at most %d schemas for one field", maxAlternatives)))
		}
	}
	inner := alternatives
	if inner == nil {
		inner = new(int)
	}
	for _, key := range jsontree.Keys(raw) {
		value, at := raw[key], path.Child(key)
		f.keyword(at, key, value, alternatives != nil)
		switch key {
		case "properties":
			for _, name := range jsontree.Keys(jsontree.At(value)) {
				f.keywords(at.Key(name), jsontree.At(value, name), depth+1, alternatives)
			}
		case "items", "additionalProperties":
			f.keywords(at, jsontree.At(value), depth+1, alternatives)
		case "not":
			f.keywords(at, jsontree.At(value), depth+1, inner)
		case "allOf", "anyOf", "oneOf":
			for i, item := range jsontree.Items(value) {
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
		f.rules(path, value)
	case key == "uniqueItems" && value == true:
		f.add(field.Forbidden(path, "write "+openapi.ListType+": set instead"))
	case key == "items" && jsontree.At(value) == nil:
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

// UncheckedFormat ends the warning about a format of strings that is not validated.
const UncheckedFormat = "has no effect: write a pattern"

// node checks that a schema gives the type of every field, and that its defaults are valid.
func (f *findings) node(path *field.Path, s *Schema) {
	switch {
	case s.kind() == "" && !s.is(openapi.IntOrString) && !s.is(openapi.PreserveUnknown):
		f.add(field.Required(path.Child("type"), "every field needs a type"))
	case s.kind() == "array" && s.items == nil:
		f.add(field.Required(path.Child("items"), "an array needs the schema of its items"))
	case len(s.properties) > 0 && s.values != nil:
		f.add(field.Forbidden(path.Child("additionalProperties"), "an object has either properties or additionalProperties"))
	case s.is(openapi.Embedded) && s.kind() != "object":
		f.add(field.Invalid(path.Child("type"), s.kind(), "an embedded resource must be an object"))
	case s.Written.Extensions[openapi.ListType] == "map":
		f.listKeys(path.Child(openapi.ListKeys), s)
	}
	if name := s.Written.Format; s.kind() == "string" && name != "" && name != "password" && format(name) == nil {
		f.warn(fmt.Sprintf("the format %q %s", name, UncheckedFormat))
	}
	if s.Written.Default != nil && f.defaults <= maxDefaults {
		f.standard(path.Child("default"), s)
	}
	for _, name := range jsontree.Keys(s.properties) {
		f.node(path.Child("properties").Key(name), s.properties[name])
	}
	if s.items != nil {
		f.node(path.Child("items"), s.items)
	}
	if s.values != nil {
		f.node(path.Child("additionalProperties"), s.values)
	}
}

func (f *findings) listKeys(path *field.Path, s *Schema) {
	keys, _ := s.Written.Extensions.GetStringSlice(openapi.ListKeys)
	if len(keys) == 0 || s.items == nil {
		f.add(field.Required(path, "a list of the type map is an array with keys"))
		return
	}
	for _, key := range keys {
		if p := s.items.properties[key]; p == nil || p.kind() == "object" || p.kind() == "array" {
			f.add(field.Invalid(path, key, "must name a scalar property of the items"))
		}
	}
}

// standard checks a field's default.
func (f *findings) standard(path *field.Path, s *Schema) {
	value := runtime.DeepCopyJSONValue(s.Written.Default)
	budget := maxDefaults - f.defaults
	fits := s.fill(value, &budget)
	f.defaults = maxDefaults - budget
	if !fits {
		f.add(field.Forbidden(path, "with the defaults of its fields it is too large"))
		return
	}
	f.errs = append(f.errs, s.faults(path, value, 1)...)
}

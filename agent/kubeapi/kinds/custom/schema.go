package custom

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"k8s.io/apimachinery/pkg/util/validation/field"
	openapierrors "k8s.io/kube-openapi/pkg/validation/errors"
	"k8s.io/kube-openapi/pkg/validation/spec"
	"k8s.io/kube-openapi/pkg/validation/strfmt"
	"k8s.io/kube-openapi/pkg/validation/validate"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds/openapi"
	"github.com/steppe-project/steppe/agent/kubeapi/kinds/tree"
	"github.com/steppe-project/steppe/model/kube"
)

// maxDefaults is how many bytes defaults may add to an object.
const maxDefaults = kube.MaxObjectBytes

// Schema is the schema of one version of a resource. Nothing changes it, so it can be shared.
type Schema struct {
	// Root is the schema as it was written.
	Root spec.Schema
	// checked is Root with the extensions that the validator does not know spelled out.
	checked spec.Schema
}

// ParseSchema decodes an openAPIV3Schema.
func ParseSchema(raw tree.Map) (*Schema, error) {
	var root spec.Schema
	if err := json.Unmarshal(tree.Encode(raw), &root); err != nil {
		return nil, err
	}
	return NewSchema(root), nil
}

// NewSchema takes a schema without references.
func NewSchema(root spec.Schema) *Schema { return &Schema{root, spellOut(root)} }

func spellOut(s spec.Schema) spec.Schema {
	properties := s.Properties
	s.Properties = make(map[string]spec.Schema, len(properties))
	for name, property := range properties {
		s.Properties[name] = spellOut(property)
	}
	if items(&s) != nil {
		s.Items = &spec.SchemaOrArray{Schema: new(spellOut(*items(&s)))}
	}
	if values(&s) != nil {
		s.AdditionalProperties = &spec.SchemaOrBool{Allows: true, Schema: new(spellOut(*values(&s)))}
	}
	if is(&s, openapi.IntOrString) {
		s.Type = []string{"integer", "string"}
	}
	if is(&s, openapi.Embedded) {
		s.Required = slices.Concat(s.Required, []string{"apiVersion", "kind"})
	}
	return s
}

func is(s *spec.Schema, extension string) bool { return s.Extensions[extension] == true }

func items(s *spec.Schema) *spec.Schema {
	if s.Items == nil {
		return nil
	}
	return s.Items.Schema
}

// values returns the schema of the values of a map, or nil.
func values(s *spec.Schema) *spec.Schema {
	if s.AdditionalProperties == nil {
		return nil
	}
	return s.AdditionalProperties.Schema
}

// property returns the schema of an object's field, or nil.
func property(s *spec.Schema, name string) *spec.Schema {
	if p, ok := s.Properties[name]; ok {
		return &p
	}
	return values(s)
}

func (s *Schema) selectable(jsonPath string) bool {
	rest, ok := strings.CutPrefix(jsonPath, ".")
	at := &s.Root
	for name := range strings.SplitSeq(rest, ".") {
		if at = property(at, name); at == nil {
			return false
		}
	}
	return ok && (at.Type.Contains("string") || at.Type.Contains("integer") || at.Type.Contains("boolean"))
}

// Prune removes the fields that the schema does not have, and returns their sorted paths. It also removes a null
// where none is allowed.
func (s *Schema) Prune(object tree.Map) (unknown []string) {
	prune(nil, object, &s.Root, false, &unknown)
	slices.Sort(unknown)
	return unknown
}

// prune is told by keep that value is an item of a list that preserves unknown fields.
func prune(path *field.Path, value any, s *spec.Schema, keep bool, unknown *[]string) {
	keep = keep || is(s, openapi.PreserveUnknown)
	if list, ok := value.([]any); ok && items(s) != nil {
		for i, item := range list {
			prune(path.Index(i), item, items(s), keep, unknown)
		}
	}
	if len(s.Type) > 0 && !s.Type.Contains("object") {
		return // an object here is invalid as a whole
	}
	isResource := path == nil || is(s, openapi.Embedded)
	keep = keep || s.AdditionalProperties != nil && s.AdditionalProperties.Allows
	object := tree.At(value)
	for name, inner := range object {
		switch p := property(s, name); {
		case isResource && (name == "apiVersion" || name == "kind" || name == "metadata"):
		case p == nil && !keep:
			delete(object, name)
			*unknown = append(*unknown, path.Child(name).String())
		case p == nil:
		case inner == nil && !p.Nullable:
			delete(object, name)
		default:
			prune(path.Child(name), inner, p, false, unknown)
		}
	}
}

// Fill adds the defaults to an object. It returns false, and stops, if they would make it too large.
func (s *Schema) Fill(object tree.Map) bool { return fill(object, &s.Root, new(maxDefaults)) }

func fill(value any, s *spec.Schema, budget *int) bool {
	switch v := value.(type) {
	case []any:
		for _, item := range v {
			if items(s) != nil && !fill(item, items(s), budget) {
				return false
			}
		}
	case tree.Map:
		for name := range s.Properties {
			if _, has := v[name]; !has && s.Properties[name].Default != nil {
				// Decoding copies the default, and makes integers of its whole numbers.
				data := tree.Encode(s.Properties[name].Default)
				v[name], _, _ = tree.Parse(data)
				*budget -= len(name) + len(data)
			}
		}
		for name, inner := range v {
			if p := property(s, name); *budget < 0 || p != nil && !fill(inner, p, budget) {
				return false
			}
		}
	}
	return true
}

// Validate returns what is wrong with an object, sorted by field.
func (s *Schema) Validate(object tree.Map) field.ErrorList {
	return violations(nil, object, &s.checked)
}

func violations(path *field.Path, value any, s *spec.Schema) (errs field.ErrorList) {
	for _, err := range validate.NewSchemaValidator(s, nil, "", strfmt.Default).Validate(value).Errors {
		errs = append(errs, fieldError(path, err))
	}
	repeats(path, value, s, &errs)
	slices.SortFunc(errs, func(a, b *field.Error) int {
		return cmp.Or(cmp.Compare(a.Field, b.Field), cmp.Compare(a.Detail, b.Detail))
	})
	return errs
}

func fieldError(path *field.Path, err error) *field.Error {
	v, ok := errors.AsType[*openapierrors.Validation](err)
	if !ok {
		return field.Invalid(cmp.Or(path, field.NewPath("object")), field.OmitValueType{}, err.Error())
	}
	if name := strings.TrimPrefix(v.Name, "."); name != "" {
		path = path.Child(name)
	}
	switch v.Code() {
	case openapierrors.RequiredFailCode:
		return field.Required(path, "")
	case openapierrors.EnumFailCode:
		allowed := make([]string, len(v.Values))
		for i, value := range v.Values {
			allowed[i] = fmt.Sprint(value)
		}
		return field.NotSupported(path, v.Value, allowed)
	}
	return field.Invalid(path, v.Value, v.Error())
}

// repeats finds the items that occur twice in a list of the type set or map.
func repeats(path *field.Path, value any, s *spec.Schema, errs *field.ErrorList) {
	for name, inner := range tree.At(value) {
		if p := property(s, name); p != nil {
			repeats(path.Child(name), inner, p, errs)
		}
	}
	list, _ := value.([]any)
	if len(list) == 0 || items(s) == nil {
		return
	}
	kind, _ := s.Extensions.GetString(openapi.ListType)
	keys, _ := s.Extensions.GetStringSlice(openapi.ListKeys)
	seen := map[string]bool{}
	for i, item := range list {
		repeats(path.Index(i), item, items(s), errs)
		if kind == "map" {
			identity := tree.Map{}
			for _, key := range keys {
				identity[key] = tree.At(item)[key]
			}
			item = identity
		} else if kind != "set" {
			continue
		}
		id := string(tree.Encode(item))
		if seen[id] {
			*errs = append(*errs, field.Duplicate(path.Index(i), item))
		}
		seen[id] = true
	}
}

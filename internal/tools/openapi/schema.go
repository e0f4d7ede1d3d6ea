package main

import (
	"cmp"
	"go/types"
	"maps"
	"path"
	"reflect"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
)

// schemas turns Go types into the JSON schemas of what encoding/json makes of them.
type schemas struct {
	named object
	// origins has the type of each name, and model is the scope of that package.
	origins map[string]string
	model   *types.Scope
}

// ownEncodings has the types with a MarshalJSON method.
var ownEncodings = map[string]object{
	"time.Time":     {"type": "string", "format": "date-time"},
	"time.Duration": {"type": "integer", "format": "int64", "description": "Nanoseconds."},
	"acl.Duration":  {"type": "string", "description": "A duration such as 1h30m."},
	"usage.Values":  {"type": "array", "items": object{"type": []string{"number", "null"}}},
}

// shortName returns a type's name with its package, such as model.Job.
func shortName(t types.Type) string {
	return types.TypeString(t, (*types.Package).Name)
}

// isRaw reports whether a type holds any JSON value.
func isRaw(t types.Type) bool {
	return slices.Contains([]string{"json.RawMessage", "jsontext.Value", "model.RawJSON"}, shortName(t))
}

func hasMethod(t types.Type, name string) bool {
	method, _, _ := types.LookupFieldOrMethod(t, true, nil, name)
	return method != nil
}

// anyOf returns the schema of a response that may have any of the given types.
func (s *schemas) anyOf(list []types.Type, nullable bool) object {
	all := seq.Map(list, func(t types.Type) object { return s.of(t) })
	if nullable {
		all = append(all, object{"type": "null"})
	}
	if len(all) == 1 {
		return all[0]
	}
	return object{"anyOf": all}
}

// member returns the schema of a field, which allows null if the field can be nil.
func (s *schemas) member(t types.Type) object {
	schema := s.of(t)
	switch t.Underlying().(type) {
	case *types.Pointer, *types.Slice, *types.Map:
	default:
		return schema
	}
	if len(schema) == 0 {
		return schema
	}
	if kind, ok := schema["type"].(string); ok {
		schema["type"] = []string{kind, "null"}
		return schema
	}
	return object{"anyOf": []object{schema, {"type": "null"}}}
}

// of returns the schema of a value that is not nil.
func (s *schemas) of(t types.Type) object {
	switch t := types.Unalias(t).(type) {
	case *types.Named:
		return s.ofNamed(t)
	case *types.Pointer:
		return s.of(t.Elem())
	case *types.Slice:
		if types.Identical(t.Elem(), types.Typ[types.Byte]) {
			return object{"type": "string", "contentEncoding": "base64"}
		}
		return object{"type": "array", "items": s.of(t.Elem())}
	case *types.Array:
		return object{"type": "array", "items": s.of(t.Elem())}
	case *types.Map:
		return object{"type": "object", "additionalProperties": s.member(t.Elem())}
	case *types.Struct:
		return s.ofStruct("", t)
	case *types.Basic:
		return ofBasic(t)
	}
	return object{}
}

func (s *schemas) ofNamed(t *types.Named) object {
	name := shortName(t)
	_, isStruct := t.Underlying().(*types.Struct)
	switch {
	case ownEncodings[name] != nil:
		return maps.Clone(ownEncodings[name])
	case isRaw(t):
		return object{}
	case hasMethod(t, "MarshalJSON"):
		panic(name + " has a MarshalJSON method: add it to ownEncodings")
	case hasMethod(t, "MarshalText"):
		return object{"type": "string"}
	case valuesOfType(t) != nil:
		return object{"type": "string", "enum": valuesOfType(t)}
	case !isStruct || t.TypeArgs().Len() > 0:
		return s.of(t.Underlying())
	}
	public := schemaName(t)
	switch origin := s.origins[public]; origin {
	case name:
	case "":
		s.origins[public] = name // first, in case the type is recursive
		s.named[public] = s.ofStruct(name, t.Underlying().(*types.Struct))
	default:
		panic(name + " and " + origin + " are both " + public + ": add one to ownNames")
	}
	return ref("schemas", public)
}

// property is a field of an object. isAlways is set if every answer has it.
type property struct {
	schema   object
	isAlways bool
}

func (s *schemas) ofStruct(name string, t *types.Struct) object {
	properties, required := object{}, []string{}
	for field, p := range s.fields(name, t) {
		properties[field] = p.schema
		if p.isAlways {
			required = append(required, field)
		}
	}
	schema := object{"type": "object", "properties": properties}
	if len(required) > 0 {
		schema["required"] = slices.Sorted(slices.Values(required))
	}
	return schema
}

// fields returns those of a struct. Direct fields shadow those of embedded structs.
func (s *schemas) fields(owner string, t *types.Struct) map[string]property {
	all, own := map[string]property{}, map[string]property{}
	for i := range t.NumFields() {
		f := t.Field(i)
		name, options, _ := strings.Cut(reflect.StructTag(t.Tag(i)).Get("json"), ",")
		inner := f.Type()
		pointer, isPointer := inner.(*types.Pointer)
		if isPointer {
			inner = pointer.Elem()
		}
		embedded, _ := inner.Underlying().(*types.Struct)
		switch {
		case name == "-":
		case f.Embedded() && name == "" && embedded != nil:
			for field, p := range s.fields(shortName(inner), embedded) {
				all[field] = property{p.schema, p.isAlways && !isPointer}
			}
		case name == "" && f.Name() == "Job" && isRaw(f.Type()): // handlers decode it later, with warnings
			own["Job"] = property{schema: ref("schemas", "Job")}
		case f.Exported():
			schema := s.member(f.Type())
			if values := s.valuesOfField(owner, f.Name()); values != nil {
				schema["enum"] = values
			}
			own[cmp.Or(name, f.Name())] = property{schema, !strings.Contains(options, "omit")}
		}
	}
	maps.Copy(all, own)
	return all
}

// makeOptional takes required out of a request's schema and of all that it refers to, because a request may leave any field out.
func (s *schemas) makeOptional(schema any, seen map[string]bool) {
	switch schema := schema.(type) {
	case []object:
		for _, inner := range schema {
			s.makeOptional(inner, seen)
		}
	case object:
		if target, isRef := schema["$ref"].(string); isRef && !seen[target] {
			seen[target] = true
			s.makeOptional(s.named[path.Base(target)], seen)
		}
		if _, isList := schema["required"].([]string); isList {
			delete(schema, "required")
		}
		for _, inner := range schema {
			s.makeOptional(inner, seen)
		}
	}
}

func ofBasic(t *types.Basic) object {
	switch info := t.Info(); {
	case info&types.IsBoolean != 0:
		return object{"type": "boolean"}
	case info&types.IsInteger != 0:
		return object{"type": "integer", "format": "int64"}
	case info&types.IsFloat != 0:
		return object{"type": "number"}
	}
	return object{"type": "string"}
}

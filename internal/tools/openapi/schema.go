package main

import (
	"cmp"
	"go/types"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
)

// schemas turns Go types into the JSON schemas of what encoding/json makes of them.
type schemas struct {
	named object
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
		properties := object{}
		s.addFields(properties, t)
		return object{"type": "object", "properties": properties}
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
	case !isStruct || t.TypeArgs().Len() > 0:
		return s.of(t.Underlying())
	}
	name = strings.TrimPrefix(name, "model.")
	if s.named[name] == nil {
		s.named[name] = object{} // placeholder, in case the type is recursive
		s.named[name] = s.of(t.Underlying())
	}
	return ref("schemas", name)
}

// addFields adds the fields of a struct. Direct fields shadow those of embedded structs.
func (s *schemas) addFields(properties object, t *types.Struct) {
	own := object{}
	for i := range t.NumFields() {
		f := t.Field(i)
		name, _, _ := strings.Cut(reflect.StructTag(t.Tag(i)).Get("json"), ",")
		inner := f.Type()
		if pointer, ok := inner.(*types.Pointer); ok {
			inner = pointer.Elem()
		}
		embedded, _ := inner.Underlying().(*types.Struct)
		switch {
		case name == "-":
		case f.Embedded() && name == "" && embedded != nil:
			s.addFields(properties, embedded)
		case name == "" && f.Name() == "Job" && isRaw(f.Type()): // handlers decode it later, with warnings
			own["Job"] = ref("schemas", "Job")
		case f.Exported():
			own[cmp.Or(name, f.Name())] = s.member(f.Type())
		}
	}
	maps.Copy(properties, own)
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

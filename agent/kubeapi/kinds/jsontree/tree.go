// Package jsontree works on decoded JSON with the help of the Go types of k8s.io/api. A tree consists of map[string]any,
// []any, string, bool, int64, float64 and nil.
package jsontree

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"sync"

	kjson "sigs.k8s.io/json"

	"github.com/steppe-project/steppe/internal/seq"
)

// Map is a JSON object.
type Map = map[string]any

// Parse decodes JSON. The result repeated has one message for each duplicate key. Errors never quote the input.
func Parse(data []byte) (value any, repeated []error, err error) {
	if err := scan(data); err != nil {
		return nil, nil, err
	}
	repeated, err = kjson.UnmarshalStrict(data, &value, kjson.DisallowDuplicateFields)
	if isSyntax, offset := kjson.SyntaxErrorOffset(err); isSyntax {
		return nil, nil, fmt.Errorf("it is not JSON (at byte %d): send JSON", offset)
	} else if err != nil {
		return nil, nil, errors.New("it has a number that is out of range")
	}
	return value, repeated, nil
}

// ParseMap is Parse for a JSON object.
func ParseMap(data []byte) (object Map, repeated []error, err error) {
	value, repeated, err := Parse(data)
	object, ok := value.(Map)
	if err == nil && !ok {
		err = errors.New("it is not a JSON object")
	}
	return object, repeated, err
}

// Stored decodes a JSON object that has been accepted before, and so skips the limit checks.
func Stored(data []byte) (object Map, err error) {
	err = kjson.UnmarshalCaseSensitivePreserveInts(data, &object)
	if object == nil {
		object = Map{}
	}
	return object, err
}

// Encode returns a tree's JSON, with sorted keys.
func Encode(value any) []byte {
	data, _ := json.Marshal(value) // encoding a tree cannot fail
	return data
}

// Clone returns a deep copy of decoded JSON. Values of other Go types, such as an int or a []string, are converted as if
// encoded to JSON and decoded again.
func Clone(value any) any {
	switch v := value.(type) {
	case nil, string, bool, int64:
		return value
	case Map:
		if v == nil {
			return Map{}
		}
		object := maps.Clone(v) // maps.Clone avoids rehashing the keys, the main cost of copying a large object
		for key, field := range v {
			switch field.(type) {
			case nil, string, bool, int64:
			default:
				object[key] = Clone(field)
			}
		}
		return object
	case []any:
		list := make([]any, len(v))
		for i, item := range v {
			list[i] = Clone(item)
		}
		return list
	}
	var decoded any
	_ = kjson.UnmarshalCaseSensitivePreserveInts(Encode(value), &decoded) // cannot fail: the input has just been encoded
	return decoded
}

// At returns the object at a path of keys, or nil.
func At(value any, keys ...string) Map {
	object, _ := value.(Map)
	for _, key := range keys {
		object, _ = object[key].(Map)
	}
	return object
}

// Items returns the elements of a list that are objects.
func Items(value any) (objects []Map) {
	list, _ := value.([]any)
	for _, item := range list {
		if object, ok := item.(Map); ok {
			objects = append(objects, object)
		}
	}
	return objects
}

// Only returns some fields of an object.
func Only(object Map, keys ...string) Map {
	out := Map{}
	for _, key := range keys {
		if value, ok := object[key]; ok {
			out[key] = value
		}
	}
	return out
}

// Keys returns a map's keys in order.
func Keys[V any](m map[string]V) []string { return seq.SortedKeys(m) }

// Ensure is like At, but creates missing objects along the path.
func Ensure(object Map, keys ...string) Map {
	for _, key := range keys {
		if At(object, key) == nil {
			object[key] = Map{}
		}
		object = At(object, key)
	}
	return object
}

// Field is a field of a struct as JSON has it.
type Field struct {
	Name string
	Type reflect.Type
	// Owner declares the field. It is an embedded struct for a field that is inlined.
	Owner              reflect.Type
	Optional           bool
	MergeKey, Strategy string

	index []int
}

var knownFields sync.Map // of reflect.Type to map[string]Field

// Fields returns a struct's fields by their names in JSON, and nil for any other type. The result is shared.
func Fields(t reflect.Type) map[string]Field {
	if t = Base(t); t == nil || t.Kind() != reflect.Struct {
		return nil
	}
	if known, ok := knownFields.Load(t); ok {
		return known.(map[string]Field)
	}
	fields := map[string]Field{}
	for f := range t.Fields() {
		name, options, _ := strings.Cut(f.Tag.Get("json"), ",")
		if f.Anonymous && name == "" {
			for name, inner := range Fields(f.Type) {
				inner.index = slices.Concat(f.Index, inner.index)
				fields[name] = inner
			}
		} else if name != "" && name != "-" {
			fields[name] = Field{
				Name: name, Type: f.Type, Owner: t, Optional: strings.Contains(options, "omit"),
				MergeKey: f.Tag.Get("patchMergeKey"), Strategy: f.Tag.Get("patchStrategy"), index: f.Index,
			}
		}
	}
	knownFields.Store(t, fields)
	return fields
}

// Base returns the type that a pointer points to, and any other type as it is.
func Base(t reflect.Type) reflect.Type {
	if t != nil && t.Kind() == reflect.Pointer {
		return t.Elem()
	}
	return t
}

// Opaque reports whether a type has a JSON form of its own, as times, quantities and bytes do.
func Opaque(t reflect.Type) bool {
	if t.Kind() == reflect.Slice {
		return t.Elem().Kind() == reflect.Uint8
	}
	return t.Kind() == reflect.Struct && reflect.PointerTo(t).Implements(reflect.TypeFor[json.Unmarshaler]())
}

// child returns the field or the map's element under a key of the type t, which may be nil.
func child(t reflect.Type, key string) Field {
	if t = Base(t); t != nil && t.Kind() == reflect.Map {
		return Field{Type: t.Elem()}
	}
	return Fields(t)[key]
}

// element returns the type of a list's items, or nil.
func element(t reflect.Type) reflect.Type {
	if t == nil || t.Kind() != reflect.Slice {
		return nil
	}
	return t.Elem()
}

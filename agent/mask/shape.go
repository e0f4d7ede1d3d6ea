package mask

import (
	"reflect"
	"sync"
)

// shape says which fields of a struct are worth a look.
type shape struct {
	fields []int
	// namespace is the index of its field Namespace, or nil.
	namespace []int
}

var shapes sync.Map // *shape, by reflect.Type

func shapeOf(t reflect.Type) *shape {
	if known, ok := shapes.Load(t); ok {
		return known.(*shape)
	}
	s := &shape{}
	for i := range t.NumField() {
		if f := t.Field(i); f.IsExported() && mayHold(f.Type) {
			s.fields = append(s.fields, i)
		}
	}
	if f, ok := t.FieldByName("Namespace"); ok && f.Type.Kind() == reflect.String {
		s.namespace = f.Index
	}
	shapes.Store(t, s)
	return s
}

// mayHold reports whether a value of a type can contain text.
func mayHold(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.String, reflect.Interface, reflect.Pointer, reflect.Struct, reflect.Slice, reflect.Map:
		return true
	}
	return false
}

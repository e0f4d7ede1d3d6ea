package kinds

import (
	smd "sigs.k8s.io/structured-merge-diff/v7/typed"
	"sigs.k8s.io/structured-merge-diff/v7/value"
)

// inKeyOrder returns an object whose maps are walked in the order of their keys. The field manager inserts each key
// into a sorted slice, which takes quadratic time in any other order.
func inKeyOrder(o *smd.TypedValue) (*smd.TypedValue, error) {
	return smd.AsTyped(sorted(o.AsValue()), o.Schema(), o.TypeRef(), smd.AllowDuplicates)
}

type (
	sortedValue struct{ value.Value }
	sortedMap   struct{ value.Map }
	sortedList  struct{ value.List }
)

func sorted(v value.Value) value.Value {
	if _, done := v.(sortedValue); done || v == nil || !v.IsMap() && !v.IsList() {
		return v
	}
	return sortedValue{v}
}

func (v sortedValue) AsMapUsing(value.Allocator) value.Map   { return sortedMap{v.AsMap()} }
func (v sortedValue) AsListUsing(value.Allocator) value.List { return sortedList{v.AsList()} }

func (l sortedList) At(i int) value.Value { return sorted(l.List.At(i)) }

func (m sortedMap) Iterate(visit func(string, value.Value) bool) bool {
	return m.ZipUsing(value.HeapAllocator, nil, value.LexicalKeyOrder, func(key string, own, _ value.Value) bool { return visit(key, own) })
}

func (m sortedMap) ZipUsing(a value.Allocator, other value.Map, _ value.MapTraverseOrder, visit func(string, value.Value, value.Value) bool) bool {
	return m.Map.ZipUsing(a, other, value.LexicalKeyOrder, func(key string, own, others value.Value) bool {
		return visit(key, sorted(own), sorted(others))
	})
}

// Package seq has the few operations on slices, maps and iterators that the standard library lacks.
package seq

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"slices"
)

// Any reports whether match accepts one of the items.
func Any[T any](items iter.Seq[T], match func(T) bool) bool {
	for item := range items {
		if match(item) {
			return true
		}
	}
	return false
}

// Find returns the first item that match accepts, or nil.
func Find[T any](items iter.Seq[*T], match func(*T) bool) *T {
	for item := range items {
		if match(item) {
			return item
		}
	}
	return nil
}

// Count returns the number of items that match.
func Count[T any](items iter.Seq[T], match func(T) bool) (n int) {
	for item := range items {
		if match(item) {
			n++
		}
	}
	return n
}

// Filter yields the items that keep accepts.
func Filter[T any](items iter.Seq[T], keep func(T) bool) iter.Seq[T] {
	return func(yield func(T) bool) {
		for item := range items {
			if keep(item) && !yield(item) {
				return
			}
		}
	}
}

// Select returns a new slice of the items that keep accepts, or nil if there are none.
func Select[T any](list []T, keep func(T) bool) []T {
	return slices.Collect(Filter(slices.Values(list), keep))
}

// Map returns the result of convert for each item, or nil if there are none.
func Map[T, U any](list []T, convert func(T) U) []U {
	out := slices.Grow([]U(nil), len(list))
	for _, item := range list {
		out = append(out, convert(item))
	}
	return out
}

// SortedKeys returns the keys of a map in ascending order.
func SortedKeys[K cmp.Ordered, V any](m map[K]V) []K { return slices.Sorted(maps.Keys(m)) }

// SortedKeysFunc returns the keys of a map in the order that compare gives.
func SortedKeysFunc[K comparable, V any](m map[K]V, compare func(a, b K) int) []K {
	return slices.SortedFunc(maps.Keys(m), compare)
}

// Abridge returns at most limit texts, followed by "and N more" if there are others.
func Abridge(texts []string, limit int) []string {
	if len(texts) <= limit {
		return texts
	}
	return append(texts[:limit:limit], fmt.Sprintf("and %d more", len(texts)-limit))
}

// AddOnce appends an item to a list that lacks it.
func AddOnce[T comparable](list *[]T, item T) {
	if !slices.Contains(*list, item) {
		*list = append(*list, item)
	}
}

// Put sets a key of a map that may be nil.
func Put[M ~map[K]V, K comparable, V any](m *M, key K, value V) {
	if *m == nil {
		*m = M{}
	}
	(*m)[key] = value
}

// Flatten returns the items of type T in a value of a driver's config. HCL, JSON and the log give a list different types.
func Flatten[T any](value any) (out []T) {
	switch v := value.(type) {
	case T:
		return []T{v}
	case []T:
		return v
	case []any:
		for _, item := range v {
			out = append(out, Flatten[T](item)...)
		}
	}
	return out
}

package jsontree

import "reflect"

// Edit is a client's change to an object. The client did not edit the stored manifest, but a normalized form of it: with
// defaults filled in, numeric strings turned into numbers, and zero values and unknown fields left out.
type Edit struct {
	// Written is the stored form of the object, and Shown the form that the client saw.
	Written, Shown any
	// Next is the client's result, and Bare is Next without the fields that equal their defaults.
	Next, Bare any
}

// Result applies the client's changes to the stored manifest (Written), and leaves the rest of it as it was. t is the Go type
// of the object, or nil. The result shares memory with the Edit's fields.
func (e Edit) Result(t reflect.Type) any { return e.result(Field{Type: t}) }

func (e Edit) result(f Field) any {
	if e.Written != nil && reflect.DeepEqual(e.Next, e.Shown) {
		return e.Written
	}
	switch next := e.Next.(type) {
	case Map:
		return e.object(next, f.Type)
	case []any:
		return e.list(next, f)
	}
	return e.Next
}

func (e Edit) object(next Map, t reflect.Type) Map {
	written, shown, bare := At(e.Written), At(e.Shown), At(e.Bare)
	out := Map{}
	for key, value := range written {
		if _, seen := shown[key]; !seen {
			out[key] = value
		}
	}
	for key, value := range next {
		if _, needed := bare[key]; needed || written[key] != nil {
			out[key] = Edit{written[key], shown[key], value, bare[key]}.result(child(t, key))
		}
	}
	return out
}

func (e Edit) list(next []any, f Field) []any {
	shown, _ := e.Shown.([]any)
	out := make([]any, len(next))
	for i, from := range match(next, shown, f.MergeKey) {
		bare := item(e.Bare, i)
		if bare == nil {
			bare = next[i] // items are not stripped, because only the whole list can be a default
		}
		out[i] = Edit{item(e.Written, from), item(shown, from), next[i], bare}.result(Field{Type: element(f.Type)})
	}
	return out
}

func item(value any, i int) any {
	if list, _ := value.([]any); i >= 0 && i < len(list) {
		return list[i]
	}
	return nil
}

// match returns, for each item of the edited list next, the index of the corresponding item in the original list shown, or -1.
// It looks first for an equal item, and then for one with the same merge key. If the list has no merge key, it falls back to
// the same index.
func match(next, shown []any, mergeKey string) []int {
	from := make([]int, len(next))
	for i := range from {
		from[i] = -1
	}
	taken := make([]bool, len(shown))
	pair := func(identity func(i int, item any) any) {
		free := map[string][]int{}
		for i, item := range shown {
			if !taken[i] {
				id := string(Encode(identity(i, item)))
				free[id] = append(free[id], i)
			}
		}
		for i, item := range next {
			if id := string(Encode(identity(i, item))); from[i] < 0 && len(free[id]) > 0 {
				from[i], free[id] = free[id][0], free[id][1:]
				taken[from[i]] = true
			}
		}
	}
	pair(func(_ int, item any) any { return item })
	pair(func(i int, item any) any {
		if mergeKey == "" {
			return i
		}
		return At(item)[mergeKey]
	})
	return from
}

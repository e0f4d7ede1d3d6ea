package webhook

import (
	"bytes"
	"maps"
	"slices"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds/jsontree"
)

// Changes describes, as JSON, how webhooks have turned one pod into another. It returns "" if they are equal.
func Changes(before, after jsontree.Map) string {
	if changes := changesAt(nil, before, after); len(changes) > 0 {
		return string(jsontree.Encode(changes))
	}
	return ""
}

func changesAt(path []any, before, after any) (changes []any) {
	if equal(before, after) {
		return nil
	}
	old, next := members(before), members(after)
	if old == nil || next == nil || after == nil {
		return []any{jsontree.Map{"path": path, "before": before, "after": after}}
	}
	_, isList := after.([]any)
	all := maps.Clone(old)
	maps.Copy(all, next)
	for _, key := range jsontree.Keys(all) {
		at := append(slices.Clone(path), key)
		if isList && old[key] == nil {
			changes = append(changes, jsontree.Map{"path": at, "after": next[key]})
		} else {
			changes = append(changes, changesAt(at, old[key], next[key])...)
		}
	}
	return changes
}

// members returns the fields of an object, or a list's objects by their identity. It returns nil for what changes only as a whole.
func members(value any) jsontree.Map {
	switch value := value.(type) {
	case nil:
		return jsontree.Map{}
	case jsontree.Map:
		return value
	case []any:
		items := jsontree.Map{}
		for _, item := range jsontree.Items(value) {
			items[identity(item)] = item
		}
		if len(items) == len(value) {
			return items
		}
	}
	return nil
}

func identity(item any) string {
	for _, key := range []string{"mountPath", "name"} {
		if text, ok := jsontree.At(item)[key].(string); ok {
			return text
		}
	}
	return string(jsontree.Encode(item))
}

func equal(a, b any) bool { return bytes.Equal(jsontree.Encode(a), jsontree.Encode(b)) }

// Undo takes the result of Changes back, and modifies pod to do so. Values that were edited since stay. Containers and volumes that
// were added always go, because a rollback brings their older versions.
func Undo(pod jsontree.Map, changes string) jsontree.Map {
	list, _, _ := jsontree.Parse([]byte(changes)) // malformed changes undo nothing
	for _, change := range jsontree.Items(list) {
		if path, _ := change["path"].([]any); len(path) > 1 {
			added := len(path) == 3 && change["before"] == nil && (path[1] == "containers" || path[1] == "initContainers" || path[1] == "volumes")
			pod = jsontree.At(replace(pod, path, func(now any) any {
				if added || equal(now, change["after"]) {
					return change["before"]
				}
				return now
			}))
		}
	}
	return pod
}

// replace edits the value at a path. nil removes it, together with the objects and lists that this leaves empty.
func replace(value any, path []any, edit func(any) any) any {
	if len(path) == 0 {
		return edit(value)
	}
	key, _ := path[0].(string)
	switch value := value.(type) {
	case jsontree.Map:
		if value == nil {
			return nil
		}
		had := value[key] != nil
		if value[key] = replace(value[key], path[1:], edit); value[key] == nil {
			delete(value, key)
		}
		if had && len(value) == 0 {
			return nil
		}
	case []any:
		i := slices.IndexFunc(value, func(item any) bool { return identity(item) == key })
		if i < 0 {
			return value
		}
		if value[i] = replace(value[i], path[1:], edit); value[i] != nil {
			return value
		}
		if len(value) == 1 {
			return nil
		}
		return slices.Delete(value, i, i+1)
	}
	return value
}

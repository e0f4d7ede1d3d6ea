package footprint

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
)

// reading accumulates a task's host access (its Footprint) while its settings are examined.
type reading struct {
	Footprint
	task Task
}

func (r *reading) take(t Take) { r.Takes = append(r.Takes, t) }

// unknown reports whether a value has a ${...} reference that only the node can resolve.
func (r *reading) unknown(value string) bool { return !r.task.OnNode && strings.Contains(value, "${") }

// text reads a string, a number or a bool. The node converts between these as well.
func text(value any) string {
	switch v := value.(type) {
	case nil:
		return ""
	case string:
		return v
	case []byte:
		return string(v)
	}
	return fmt.Sprint(value)
}

// Texts reads a setting that is a list of texts, or a single one.
func Texts(value any) []string {
	return seq.Map(items(value), text)
}

// Keys returns the sorted keys of a setting that is a map, or a list of blocks.
func Keys(value any) (keys []string) {
	for _, item := range items(value) {
		block, _ := asBlock(item)
		keys = slices.AppendSeq(keys, maps.Keys(block))
	}
	slices.Sort(keys)
	return keys
}

// items returns the elements of a list. A single value counts as a list of one.
func items(value any) []any {
	switch v := value.(type) {
	case nil:
		return nil
	case []string:
		return anyOf(v)
	case []map[string]any:
		return anyOf(v)
	case []any:
		var out []any
		for _, item := range v {
			out = append(out, items(item)...)
		}
		return out
	}
	return []any{value}
}

func anyOf[T any](list []T) []any {
	out := make([]any, len(list))
	for i, item := range list {
		out[i] = item
	}
	return out
}

func asBlock(value any) (map[string]any, bool) {
	switch v := value.(type) {
	case map[string]any:
		return v, true
	case map[string]string:
		out := make(map[string]any, len(v))
		for key, item := range v {
			out[key] = item
		}
		return out, true
	}
	return nil, false
}

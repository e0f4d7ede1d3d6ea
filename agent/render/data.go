package render

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"reflect"
	"strconv"
	"strings"

	"github.com/BurntSushi/toml"
	"go.yaml.in/yaml/v3"

	"github.com/steppe-project/steppe/internal/seq"
)

func dataFunctions() functions {
	return functions{
		"parseJSON": document("JSON", decodeJSON), "parseYAML": document("YAML", decodeYAML),
		"toJSON": toJSON("", true), "toJSONPretty": toJSON("  ", true), "toUnescapedJSON": toJSON("", false), "toUnescapedJSONPretty": toJSON("  ", false),
		"toYAML": func(v any) (string, error) {
			var out strings.Builder
			e := yaml.NewEncoder(&out)
			e.SetIndent(2)
			room(size(v), 8) // allow for the indentation of multi-line strings
			err := errors.Join(e.Encode(v), e.Close())
			return strings.TrimSpace(out.String()), err
		},
		"toTOML": func(m map[string]any) (string, error) {
			out := &output{budget: &budget{}} // limit the output: each table repeats the names of its parents
			err := toml.NewEncoder(out).Encode(m)
			return strings.TrimSpace(out.text.String()), err
		},
		"explodeMap": explode,
		"explode": func(pairs []pair) (map[string]any, error) {
			flat := map[string]any{}
			for _, p := range pairs {
				flat[p.Key] = p.Value
			}
			return explode(flat)
		},
		"byKey": func(pairs []pair) map[string]map[string]pair {
			out := map[string]map[string]pair{}
			for _, p := range pairs {
				if top, rest, ok := strings.Cut(p.Key, "/"); ok {
					if out[top] == nil {
						out[top] = map[string]pair{}
					}
					out[top][rest] = pair{p.Path, rest, p.Value}
				}
			}
			return out
		},
		"mergeMap": func(a, b map[string]any) map[string]any { return merge(b, a) }, "mergeMapWithOverride": merge,
	}
}

func document(format string, decode func(string) (any, error)) any {
	return reading(format, func(text string) (any, error) {
		if len(text) > maxParsed {
			panic(fmt.Errorf("it reads at most %d KiB", maxParsed>>10))
		}
		return decode(text)
	})
}

// plain converts the times and map keys in decoded YAML to strings. Templates must not get a time.Time, because calls of its
// methods would bypass the resource limits of rendering. It also makes numbers exact: a float64 is an index into floats.
func plain(v any, floats []any) any {
	switch v := v.(type) {
	case json.Number:
		value, _ := v.Float64() // decodeJSON has checked it
		return fromText(v.String(), value)
	case float64:
		return floats[int(v)]
	case interface{ Format(string) string }:
		return strings.TrimSuffix(v.Format("2006-01-02T15:04:05.999999999Z07:00"), "T00:00:00Z")
	case []any:
		for i := range v {
			v[i] = plain(v[i], floats)
		}
	case map[string]any, map[any]any:
		out := map[string]any{}
		for k, e := range reflect.ValueOf(v).Seq2() {
			out[fmt.Sprint(plain(k.Interface(), floats))] = plain(e.Interface(), floats)
		}
		return out
	}
	return v
}

func toJSON(indent string, escapeHTML bool) any {
	return func(v any) (string, error) {
		var out strings.Builder
		e := json.NewEncoder(&out)
		e.SetIndent("", indent)
		e.SetEscapeHTML(escapeHTML)
		err := e.Encode(v)
		return strings.TrimSpace(out.String()), err
	}
}

// explode converts a map with slash-separated keys to nested maps.
func explode(flat map[string]any) (map[string]any, error) {
	out := map[string]any{}
	parts := 0
	for _, key := range seq.SortedKeys(flat) {
		at := out
		names := split("/", key)
		parts += len(names)
		room(parts, 256)
		if len(names) > maxDepth {
			return nil, errLarge
		}
		for i, name := range names[:len(names)-1] {
			if _, taken := flat[strings.Join(names[:i+1], "/")]; taken {
				return nil, fmt.Errorf("%q is both a value and a directory", name)
			}
			if at[name] == nil {
				at[name] = map[string]any{}
			}
			at = at[name].(map[string]any)
		}
		at[names[len(names)-1]] = flat[key]
	}
	return out, nil
}

// merge merges two maps into a new one. The values of over take precedence.
func merge(under, over map[string]any) map[string]any {
	out := maps.Collect(maps.All(under))
	for k, v := range over {
		if inner, ok := v.(map[string]any); ok {
			old, _ := out[k].(map[string]any)
			v = merge(old, inner)
		}
		out[k] = v
	}
	return out
}

// scratch is a template's key-value store. It is a function type rather than a struct, so that a template that prints it cannot
// see the renderer's internal state.
type scratch func() *run

func (s scratch) String() string    { return "scratch" }
func (s scratch) Key(k string) bool { _, ok := s().scratch[k]; return ok }
func (s scratch) Get(k string) any  { return s.own(s().scratch[k]) }

// own copies a map that is stored in or read from the scratch store, because MapSet modifies maps in place.
func (s scratch) own(v any) any {
	if m, ok := s().charge(v).(map[string]any); ok {
		return maps.Collect(maps.All(m))
	}
	return v
}

func (s scratch) Set(k string, v any) string { s().scratch[k] = s.own(v); return "" }

func (s scratch) SetX(k string, v any) string {
	if s.Key(k) {
		return ""
	}
	return s.Set(k, v)
}

func (s scratch) table(k string) map[string]any {
	s.SetX(k, map[string]any{})
	m, ok := s().scratch[k].(map[string]any)
	if !ok {
		panic(fmt.Errorf("%q is not a map", k))
	}
	return m
}

func (s scratch) MapSet(k, name string, v any) string { s.table(k)[name] = s.own(v); return "" }

func (s scratch) MapSetX(k, name string, v any) string {
	if _, ok := s.table(k)[name]; ok {
		return ""
	}
	return s.MapSet(k, name, v)
}

func (s scratch) MapValues(k string) (out []any) {
	m, _ := s.Get(k).(map[string]any)
	for _, name := range seq.SortedKeys(m) {
		out = append(out, m[name])
	}
	return out
}

func numberFunctions() functions {
	return functions{
		"parseBool":  reading("true or false", strconv.ParseBool),
		"parseInt":   reading("a whole number", func(s string) (int64, error) { return strconv.ParseInt(strings.TrimSpace(s), 10, 64) }),
		"parseUint":  reading("a whole number, 0 or more", func(s string) (uint64, error) { return strconv.ParseUint(strings.TrimSpace(s), 10, 64) }),
		"parseFloat": parseFloat,
		"add":        arithmetic(func(a, b int) int { return a + b }, func(a, b float64) float64 { return a + b }),
		"subtract":   arithmetic(func(a, b int) int { return a - b }, func(a, b float64) float64 { return a - b }),
		"multiply":   arithmetic(func(a, b int) int { return a * b }, func(a, b float64) float64 { return a * b }),
		"divide":     arithmetic(func(a, b int) int { return a / b }, func(a, b float64) float64 { return a / b }),
		"modulo":     arithmetic(func(a, b int) int { return a % b }, math.Mod),
		"minimum":    arithmetic(func(a, b int) int { return min(a, b) }, math.Min),
		"maximum":    arithmetic(func(a, b int) int { return max(a, b) }, math.Max),
		"loop":       loop,
	}
}

func parseFloat(text string) (any, error) {
	f, err := reading("a number", func(s string) (float64, error) { return strconv.ParseFloat(strings.TrimSpace(s), 64) })(text)
	return fromFloat(f), err
}

// arithmetic builds a template function from an integer and a floating-point operation. The function takes its left
// operand last, where a pipeline passes it.
func arithmetic(whole func(a, b int) int, broken func(a, b float64) float64) any {
	return func(b, a any) (any, error) {
		switch {
		case !numeric(a) || !numeric(b):
			return nil, fmt.Errorf("it takes numbers, not %T and %T: use parseInt to convert a string", b, a)
		case !isInteger(a) || !isInteger(b):
			return fromFloat(broken(float(a), float(b))), nil
		}
		return whole(integer(a), integer(b)), nil
	}
}

// loop returns the integers from 0, or from its first argument, up to but excluding its last.
func loop(first any, end ...any) (out []int) {
	from := 0
	to := integer(first)
	if len(end) > 0 {
		from = to
		to = integer(end[0])
	}
	for i := from; i < to; i++ {
		out = append(out, i)
		room(len(out), wordBytes)
	}
	return out
}

package render

import (
	"encoding/base64"
	"errors"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"
	"text/template"

	"github.com/steppe-project/steppe/internal/seq"
)

// sprig reimplements the common functions of the Sprig library. The library itself is not used, because it reads the agent's
// environment, queries DNS, generates random values and has no limits.
func (r *run) sprig() functions {
	pad := func(n int, s string) string { return repeat(n, " ") + replaceAll("\n", "\n"+repeat(n, " "), s) }
	out := functions{}
	for name, f := range (functions{
		"default":  func(otherwise any, v ...any) any { return coalesce(append(v, otherwise)...) },
		"coalesce": coalesce, "empty": empty,
		"ternary": func(yes, no any, is bool) any { return map[bool]any{true: yes, false: no}[is] },
		"fail":    func(why string) (string, error) { return "", errors.New(why) },

		"upper": strings.ToUpper, "lower": strings.ToLower, "title": title, "trim": strings.TrimSpace, "trimAll": trim,
		"trimPrefix": piped(strings.TrimPrefix), "trimSuffix": piped(strings.TrimSuffix),
		"hasPrefix": piped(strings.HasPrefix), "hasSuffix": piped(strings.HasSuffix), "contains": piped(strings.Contains),
		"quote": strconv.Quote, "squote": func(s string) string { return "'" + s + "'" }, "toString": fmt.Sprint,
		"repeat": repeat, "replace": replaceAll, "splitList": split, "join": join, "base": path.Base, "dir": path.Dir,
		"indent": pad, "nindent": func(n int, s string) string { return "\n" + pad(n, s) },
		"b64enc": encoder(base64.StdEncoding), "b64dec": decoder(base64.StdEncoding), "sha256sum": sha256Hex,
		"toJson": toJSON("", true), "toPrettyJson": toJSON("  ", true), "toRawJson": toJSON("", false), "fromJson": document("JSON", decodeJSON),

		"int": integer, "int64": integer, "atoi": integer, "until": loop, "add1": func(v any) int { return integer(v) + 1 },
		"add": fold(func(a, b int) int { return a + b }), "sub": fold(func(a, b int) int { return a - b }),
		"mul": fold(func(a, b int) int { return a * b }), "div": fold(func(a, b int) int { return a / b }),
		"mod": fold(func(a, b int) int { return a % b }),
		"min": fold(func(a, b int) int { return min(a, b) }), "max": fold(func(a, b int) int { return max(a, b) }),

		"list": func(all ...any) []any { return all }, "has": contains,
		"append":    func(list []any, v any) []any { return append(slices.Clip(list), v) },
		"first":     func(list []any) any { return append(slices.Clip(list), nil)[0] },
		"last":      func(list []any) any { return append([]any{nil}, list...)[len(list)] },
		"sortAlpha": func(list []string) []string { return slices.Sorted(slices.Values(list)) },
		"keys":      func(m map[string]any) []string { return seq.SortedKeys(m) },
		"hasKey":    func(m map[string]any, k string) bool { _, ok := m[k]; return ok },
		"dict": func(all ...any) map[string]any {
			m := map[string]any{}
			for kv := range slices.Chunk(all, 2) {
				m[fmt.Sprint(kv[0])] = append(kv, "")[1]
			}
			return m
		},
		"now":  func() moment { return moment(r.in.Now.UnixNano()) },
		"date": func(layout string, m moment) string { return m.Format(layout) },
	}) {
		out["sprig_"+name] = f
	}
	return out
}

func empty(v any) bool { is, _ := template.IsTrue(v); return !is }

// coalesce is the first value that is not empty, or else the last.
func coalesce(all ...any) (v any) {
	for _, v = range all {
		if !empty(v) {
			break
		}
	}
	return v
}

func fold(f func(a, b int) int) any {
	return func(first any, more ...any) int {
		n := integer(first)
		for _, v := range more {
			n = f(n, integer(v))
		}
		return n
	}
}

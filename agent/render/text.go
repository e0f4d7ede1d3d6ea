package render

import (
	"crypto/hmac"
	"crypto/md5"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"regexp/syntax"
	"slices"
	"strings"
	"text/template"
	"unicode"
)

// printers replaces built-in functions of text/template with versions that count against the resource limits, and that can
// print the values of Steppe variables and compare parsed numbers.
func printers() functions {
	return functions{
		"print": fmt.Sprint, "println": fmt.Sprintln, "printf": printf,
		"html": template.HTMLEscaper, "js": template.JSEscaper, "urlquery": template.URLQueryEscaper,
		"eq":  func(a, b any, more ...any) bool { return contains(a, append(more, b)) },
		"ne":  func(a, b any) bool { return !equal(a, b) },
		"len": func(v any) int { return reflect.ValueOf(v).Len() },
		"lt":  ordered(-1), "le": ordered(-1, 0), "gt": ordered(1), "ge": ordered(1, 0),
	}
}

func (r *run) textFunctions() functions {
	return functions{
		"toLower": strings.ToLower, "toUpper": strings.ToUpper, "toTitle": title, "trimSpace": strings.TrimSpace,
		"trim": trim, "trimPrefix": piped(strings.TrimPrefix), "trimSuffix": piped(strings.TrimSuffix),
		"replaceAll": replaceAll, "indent": indent, "join": join,
		"split": func(sep, s string) []string {
			if s = strings.TrimSpace(s); s == "" {
				return []string{}
			}
			return split(sep, s)
		},
		"splitToMap": func(sep, assign, s string) map[string]any {
			out := map[string]any{}
			for _, part := range split(sep, strings.TrimSpace(s)) {
				if k, v, ok := strings.Cut(part, assign); ok {
					out[k] = v
				}
			}
			return out
		},
		"regexMatch": regexMatch, "regexReplaceAll": r.regexReplaceAll,
		"base64Encode": encoder(base64.StdEncoding), "base64URLEncode": encoder(base64.URLEncoding),
		"base64Decode": decoder(base64.StdEncoding), "base64URLDecode": decoder(base64.URLEncoding),
		"sha256Hex": sha256Hex, "md5sum": func(s string) string { return fmt.Sprintf("%x", md5.Sum([]byte(s))) },
		"hmacSHA256Hex": func(message, key string) string {
			h := hmac.New(sha256.New, []byte(key))
			h.Write([]byte(message))
			return fmt.Sprintf("%x", h.Sum(nil))
		},
		"contains": contains, "in": func(list, v any) bool { return contains(v, list) },
		"containsAll":    func(all []any, list any) bool { return !r.some(all, list, false) },
		"containsAny":    func(all []any, list any) bool { return r.some(all, list, true) },
		"containsNone":   func(all []any, list any) bool { return !r.some(all, list, true) },
		"containsNotAll": func(all []any, list any) bool { return r.some(all, list, false) },
	}
}

// piped swaps a function's arguments so that the text comes last, where a pipeline passes it.
func piped[T any](f func(s, arg string) T) func(arg, s string) T {
	return func(arg, s string) T { return f(s, arg) }
}

func trim(set, s string) string {
	room(len(set)/wordBytes, len(s))
	return strings.Trim(s, set)
}

func title(s string) string {
	inWord := false
	return strings.Map(func(c rune) rune {
		if !inWord {
			c = unicode.ToTitle(c)
		}
		inWord = unicode.IsLetter(c) || unicode.IsDigit(c) || c == '_'
		return c
	}, s)
}

func replaceAll(old, with, s string) string {
	room(strings.Count(s, old), len(with))
	return strings.ReplaceAll(s, old, with)
}

func repeat(n int, s string) string {
	room(n, len(s))
	return strings.Repeat(s, n)
}

func split(sep, s string) []string {
	room(strings.Count(s, sep), wordBytes)
	return strings.Split(s, sep)
}

func join(sep string, list []string) string {
	room(len(list), len(sep))
	return strings.Join(list, sep)
}

// indent indents every non-empty line of a text.
func indent(n int, s string) string {
	lines := split("\n", s)
	room(len(lines), n)
	for i, line := range lines {
		if line != "" {
			lines[i] = strings.Repeat(" ", n) + line
		}
	}
	return strings.Join(lines, "\n")
}

func sha256Hex(s string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(s))) }

func encoder(e *base64.Encoding) any {
	return func(s string) string { return e.EncodeToString([]byte(s)) }
}

func decoder(e *base64.Encoding) any {
	return reading("base64", func(s string) (string, error) { b, err := e.DecodeString(s); return string(b), err })
}

// A regexp search cannot be interrupted, so its cost is limited in advance. That is at most the size of the
// compiled pattern times the length of the text.
const (
	maxPattern = 1000
	maxSearch  = 50_000_000
)

func compile(pattern, s string) *regexp.Regexp {
	if len(pattern) > maxPattern {
		panic(fmt.Errorf("a pattern has at most %d bytes", maxPattern))
	}
	tree, err := syntax.Parse(pattern, syntax.Perl)
	if err != nil {
		panic(err)
	}
	if program, err := syntax.Compile(tree.Simplify()); err != nil || len(program.Inst) > maxNodes || len(program.Inst) > maxSearch/(len(s)+1) {
		panic(errors.New("the pattern is too large for a text of this length"))
	}
	return regexp.MustCompile(pattern)
}

func regexMatch(pattern, s string) bool { return compile(pattern, s).MatchString(s) }

func (r *run) regexReplaceAll(pattern, with, s string) string {
	re := compile(pattern, s)
	matches := 0
	re.ReplaceAllStringFunc(s, func(string) string { matches++; return r.step() })
	room(matches, len(with))
	room(strings.Count(with, "$"), len(s))
	return re.ReplaceAllString(s, with)
}

// equal compares numbers by value, whatever their types.
func equal(a, b any) bool {
	switch x, y := reflect.ValueOf(a), reflect.ValueOf(b); {
	case numeric(a) && numeric(b):
		order, ok := compare(a, b)
		return ok && order == 0
	case numeric(a) && y.Kind() == reflect.String:
		return spells(y.String(), a)
	case numeric(b) && x.Kind() == reflect.String:
		return spells(x.String(), b)
	}
	return reflect.DeepEqual(a, b)
}

// spells reports whether a text is a number as it prints, or in its shortest form: "1.5" for 1.50.
func spells(text string, number any) bool {
	if l, ok := number.(literal); ok {
		return text == l.text || text == fmt.Sprint(l.value)
	}
	return text == fmt.Sprint(number)
}

// contains reports whether a list contains an element, or a text contains a substring.
func contains(v, list any) bool {
	if text, ok := list.(string); ok {
		return strings.Contains(text, fmt.Sprint(v))
	}
	all := convert(list, reflect.TypeFor[[]any]())
	if !all.IsValid() {
		panic(fmt.Errorf("it searches a list or a text, not a %T", list))
	}
	return slices.ContainsFunc(all.Interface().([]any), func(e any) bool { return equal(v, e) })
}

// some reports whether at least one element of the first argument is in list. If found is false, it reports whether
// at least one is missing from list.
func (r *run) some(all []any, list any, found bool) bool {
	return slices.ContainsFunc(all, func(v any) bool { r.step(); return contains(v, list) == found })
}

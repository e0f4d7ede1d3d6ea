package policy

import (
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/steppe-project/steppe/internal/seq"
)

// Labels is a parsed selector, all of whose terms have to hold.
type Labels []term

// term requires that a label exists and, if values are listed, has one of them. The field not negates the term.
type term struct {
	key    string
	values []string
	not    bool
}

// ParseLabels reads terms that are separated by commas, as Kubernetes writes them: KEY, !KEY, KEY=VALUE, KEY!=VALUE,
// KEY in (A,B) and KEY notin (A,B).
func ParseLabels(text string) (Labels, error) {
	var out Labels
	for _, part := range splitTerms(text) {
		t, ok := parseTerm(strings.TrimSpace(part))
		if !ok {
			return nil, fmt.Errorf("%q is not a condition on a label, such as app=web, tier!=db, env in (a,b), canary or !canary", strings.TrimSpace(part))
		}
		out = append(out, t)
	}
	return out, nil
}

// splitTerms splits a text at the commas that are outside parentheses.
func splitTerms(text string) []string {
	if strings.TrimSpace(text) == "" {
		return nil
	}
	var parts []string
	start, inside := 0, false
	for i, c := range text {
		switch {
		case c == '(' || c == ')':
			inside = c == '('
		case c == ',' && !inside:
			parts = append(parts, text[start:i])
			start = i + 1
		}
	}
	return append(parts, text[start:])
}

func parseTerm(text string) (t term, ok bool) {
	if head, list, found := strings.Cut(text, "("); found {
		words := strings.Fields(head)
		list, closed := strings.CutSuffix(list, ")")
		if len(words) != 2 || !closed || words[1] != "in" && words[1] != "notin" {
			return t, false
		}
		t = term{key: words[0], values: strings.Split(list, ","), not: words[1] == "notin"}
	} else if key, value, found := strings.Cut(text, "="); found {
		t.key, t.not = strings.CutSuffix(key, "!")
		t.values = []string{strings.TrimPrefix(value, "=")}
	} else {
		t.key, t.not = strings.CutPrefix(text, "!")
	}
	t.key = strings.TrimSpace(t.key)
	ok = t.key != "" && isWord(t.key)
	for i, value := range t.values {
		t.values[i] = strings.TrimSpace(value)
		ok = ok && isWord(t.values[i])
	}
	return t, ok
}

func isWord(text string) bool {
	return !strings.ContainsAny(text, "!=(),") && !strings.ContainsFunc(text, unicode.IsSpace)
}

// Match reports whether all terms hold.
func (l Labels) Match(labels map[string]string) bool {
	for _, t := range l {
		value, exists := labels[t.key]
		if holds := exists && (t.values == nil || slices.Contains(t.values, value)); holds == t.not {
			return false
		}
	}
	return true
}

// Keys returns the names of the labels that the terms read.
func (l Labels) Keys() []string {
	return seq.Map(l, func(t term) string { return t.key })
}

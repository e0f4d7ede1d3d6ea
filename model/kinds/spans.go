package kinds

// This file finds the secrets within a text.

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/model/apps"
)

// ShortestKnown is the length from which a known secret is looked for within other texts. Replacing less would garble those, and
// thereby show the value.
const ShortestKnown = 4

// ReplaceSecrets returns the text with what replace returns in the place of each secret that is not sealed. Beside what looks
// like one, those are the known values.
func (v Value) ReplaceSecrets(known []string, replace func(secret string) string) string {
	isReference := strings.Contains(v.Text, "${") || isPath().MatchString(v.Text)
	isSecretVariable := v.IsVariable && !isReference && apps.IsSecret(v.Name, v.Text)
	if v.IsSecret || isSecretVariable || slices.Contains(known, v.Text) {
		return ReplaceSpans(v.Text, []apps.Span{{End: len(v.Text)}}, replace)
	}
	spans := apps.SecretParts(v.Name, v.Text)
	if v.Program != "" { // some options are known only by their program
		lead := v.Program + apps.WordBreak
		for _, s := range apps.SecretParts("", lead+v.Text) {
			if s.Start >= len(lead) {
				spans = append(spans, apps.Span{Start: s.Start - len(lead), End: s.End - len(lead)})
			}
		}
	}
	for _, value := range known {
		if len(value) >= ShortestKnown {
			spans = append(spans, Copies(v.Text, value)...)
		}
	}
	return ReplaceSpans(v.Text, spans, replace)
}

var isPath = lazy.Regexp(`^(/[a-z0-9._-]+)+/?$`)

// Copies returns the places at which a text has a secret. An ordinary word counts only by itself, and not as a template's field.
func Copies(text, secret string) []apps.Span {
	spans := SpansOf(text, secret)
	if len(spans) == 0 || apps.IsSecret("", secret) {
		return spans
	}
	return slices.DeleteFunc(spans, func(s apps.Span) bool {
		isEnd := s.Start > 0 && (isWordByte(text[s.Start-1]) || text[s.Start-1] == '.')
		return isEnd || s.End < len(text) && isWordByte(text[s.End])
	})
}

// isWordByte reports whether a byte may be part of a sealed value.
func isWordByte(b byte) bool {
	isDigit := '0' <= b && b <= '9'
	isLetter := 'a' <= b && b <= 'z' || 'A' <= b && b <= 'Z'
	return isDigit || isLetter || b == '_' || b == '-'
}

// Masked returns the text without its secrets.
func (v Value) Masked(known []string) string {
	return v.ReplaceSecrets(known, func(string) string { return Hidden })
}

// SpansOf returns the places at which a text has a part, which is not empty.
func SpansOf(text, part string) (spans []apps.Span) {
	for from := 0; ; from = spans[len(spans)-1].End {
		i := strings.Index(text[from:], part)
		if i < 0 {
			return spans
		}
		spans = append(spans, apps.Span{Start: from + i, End: from + i + len(part)})
	}
}

// ReplaceSpans puts what replace returns in the place of some parts of a text. It leaves out those that touch a sealed value, joins
// those that overlap, and extends each to the end of its word, where a sealed value ends.
func ReplaceSpans(text string, spans []apps.Span, replace func(string) string) string {
	if len(spans) == 0 {
		return text
	}
	sealed := SealedValues().FindAllStringIndex(text, -1)
	slices.SortFunc(spans, func(a, b apps.Span) int { return cmp.Compare(a.Start, b.Start) })
	var joined []apps.Span
	reached := 0
	for _, s := range spans {
		if s.Start < reached {
			s.End = max(s.End, reached)
		}
		for s.End < len(text) && isWordByte(text[s.End]) {
			s.End++
		}
		next, _ := slices.BinarySearchFunc(sealed, s.Start+1, func(other []int, end int) int { return cmp.Compare(other[1], end) })
		switch last := len(joined) - 1; {
		case s.Start == s.End, next < len(sealed) && sealed[next][0] < s.End:
		case last >= 0 && s.Start <= joined[last].End:
			joined[last].End, reached = s.End, s.End
		default:
			joined, reached = append(joined, s), s.End
		}
	}
	var out strings.Builder
	done := 0
	for _, s := range joined {
		out.WriteString(text[done:s.Start] + replace(text[s.Start:s.End]))
		done = s.End
	}
	return out.String() + text[done:]
}

// Without takes secrets out of a text, also in the form that they have between quotes.
func Without(text string, secrets []string) string {
	for _, value := range secrets {
		if len(value) >= ShortestKnown {
			quoted := strconv.Quote(value)
			text = strings.NewReplacer(value, Hidden, quoted[1:len(quoted)-1], Hidden).Replace(text)
		}
	}
	return text
}

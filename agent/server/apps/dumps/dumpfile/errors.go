package dumpfile

import (
	"strings"

	"github.com/steppe-project/steppe/internal/lazy"
)

// maxWholeError is the length beyond which a message may have lost its beginning, and so begin within a value.
const maxWholeError = 1000

var (
	errorStart = lazy.Regexp(`(?m)^(psql:|pg_restore:|ERROR )`)
	// quotation matches a name with the noun before it, or else the beginning of something that may be a row's value.
	quotation = lazy.Regexp(`(?i)\b(relation|table|view|column|constraint|index|sequence|type|function|schema|database|role|user|extension|` +
		`language|parameter|variable|collation|engine|file|named):? ("[^"\n]{1,200}"|'[^'\n]{1,200}')|(\s["'(]|\s(DETAIL|CONTEXT|Command was):)`)
	errorCode = lazy.Regexp(`^ \([0-9A-Z]{5}\)`)
)

// WithoutValues shortens what a client has said about a load to its place, its cause and the names of objects.
func WithoutValues(said string) string {
	if len(said) > maxWholeError {
		start := errorStart().FindStringIndex(said)
		if start == nil {
			return ""
		}
		said = said[start[0]:]
	}
	for _, at := range quotation().FindAllStringSubmatchIndex(said, -1) {
		if at[6] >= 0 && !errorCode().MatchString(said[at[0]:]) {
			return strings.TrimSpace(said[:at[0]]) + " [...]"
		}
	}
	return said
}

package template

import (
	"encoding/base64"
	"encoding/json"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"
)

const (
	// Values shorter than minValue, and parts of values shorter than minPart, are not masked: they would match
	// ordinary words.
	minValue, minPart = 4, 8
	// maxOldBytes limits the total size of the outdated values that are still masked.
	maxOldBytes = 256 << 10
)

// remember returns the values to mask: the most recent outdated ones, which a task may still print, followed by the current ones.
func remember(old, current []string) []string {
	slices.Sort(current)
	old = slices.DeleteFunc(old, func(v string) bool { _, found := slices.BinarySearch(current, v); return found })
	from := len(old)
	for total := 0; from > 0 && total < maxOldBytes; from-- {
		total += len(old[from-1]) + 64
	}
	return slices.Concat(old[from:], slices.Compact(current))
}

// spellings returns the forms in which a program might print the values: quoted, URL- or base64-encoded, decoded,
// and split into lines and fields.
func spellings(values []string) (out []string) {
	for _, v := range values {
		if len(strings.TrimSpace(v)) < minValue {
			continue
		}
		inJSON, _ := json.Marshal(v)
		inGo := strconv.Quote(v)
		out = append(out, strings.TrimSpace(v), string(inJSON[1:len(inJSON)-1]), inGo[1:len(inGo)-1],
			url.QueryEscape(v), base64.RawStdEncoding.EncodeToString([]byte(v)))
		if decoded, err := base64.StdEncoding.DecodeString(v); err == nil && utf8.Valid(decoded) {
			v += "\n" + string(decoded)
		}
		for part := range strings.FieldsFuncSeq(v, func(c rune) bool { return c == '\n' || c == '"' || c == '=' }) {
			if part = strings.TrimSpace(part); len(part) >= minPart {
				out = append(out, part)
			}
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// Mask replaces every occurrence of the values in text with "***", including overlapping ones.
func Mask(text string, values []string) string {
	if len(values) == 0 {
		return text
	}
	hidden := make([]bool, len(text))
	for _, v := range values {
		for at := 0; ; {
			i := strings.Index(text[at:], v)
			if i < 0 {
				break
			}
			for n := range len(v) {
				hidden[at+i+n] = true
			}
			at += i + len(v)
		}
	}
	var out strings.Builder
	for i := range len(text) {
		if !hidden[i] {
			out.WriteByte(text[i])
		} else if i == 0 || !hidden[i-1] {
			out.WriteString("***")
		}
	}
	return out.String()
}

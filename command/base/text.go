package base

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/dustin/go-humanize"

	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/typo"
	"github.com/steppe-project/steppe/model/standing"
)

// Clean makes untrusted text safe for a terminal by escaping control characters.
func Clean(s string) string {
	if !strings.ContainsFunc(s, isControl) {
		return s
	}
	var b strings.Builder
	for _, r := range s {
		if isControl(r) {
			if r < 0x100 {
				fmt.Fprintf(&b, "\\x%02x", r)
			} else {
				fmt.Fprintf(&b, "\\u%04x", r)
			}
		} else {
			b.WriteRune(r)
		}
	}
	return b.String()
}

// isControl also matches bidirectional overrides and other invisible characters.
func isControl(r rune) bool { return !unicode.IsPrint(r) }

// InNamespace returns the arguments with which a suggested command finds an object of a namespace.
func InNamespace(namespace, name string) string { return Clean(hint.InNamespace(namespace, name)) }

// ShortID returns the first 8 characters, or the whole id when verbose.
func ShortID(id string, verbose bool) string {
	if verbose || len(id) <= 8 {
		return id
	}
	return id[:8]
}

// Ago formats a time in unix nanoseconds as "… ago", or "-" for 0.
func Ago(ns int64) string {
	if ns == 0 {
		return "-"
	}
	return Age(Now().Sub(time.Unix(0, ns))) + " ago"
}

// Age formats a duration with at most two units.
func Age(d time.Duration) string { return standing.Age(d) }

// Time returns a time in the local zone, - when it is not set.
func Time(t time.Time) string {
	if t.IsZero() || t.UnixNano() == 0 {
		return "-"
	}
	return t.Local().Format("2006-01-02T15:04:05Z07:00")
}

// maxDistance is how many letters a typo may differ by.
const maxDistance = 2

// Closest returns the candidate nearest to word, or "" when none is near.
func Closest(word string, candidates []string) string {
	return typo.Closest(word, candidates, maxDistance)
}

// Dash is "-" for an empty text.
func Dash(s string) string { return cmp.Or(s, "-") }

// YesNo is true or false as text.
func YesNo(b bool) string { return strconv.FormatBool(b) }

// Bytes formats a size in binary units, such as MiB.
func Bytes(n int64) string { return humanize.IBytes(uint64(max(n, 0))) }

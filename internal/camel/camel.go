// Package camel turns the names of Go's fields and methods into words for people.
package camel

import (
	"strings"
	"unicode"
)

// Words turns a name like RestartPolicy or UI into "restart policy" or "ui".
func Words(name string) string {
	var b strings.Builder
	afterLower := false
	for _, r := range name {
		if unicode.IsUpper(r) && afterLower {
			b.WriteByte(' ')
		}
		afterLower = unicode.IsLower(r)
		b.WriteRune(unicode.ToLower(r))
	}
	return b.String()
}

package unpack

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
)

// BenchmarkSmallFiles unpacks the kind of layer whose time goes into system calls.
func BenchmarkSmallFiles(b *testing.B) {
	var lines []string
	for dir := range 300 {
		lines = append(lines, fmt.Sprintf("d usr/lib/%d", dir))
		for file := range 10 {
			lines = append(lines, fmt.Sprintf("f usr/lib/%d/%d %s", dir, file, strings.Repeat("x", 8000)))
		}
	}
	layer := entries(b, lines...)
	for b.Loop() {
		if _, err := Layer(b.Context(), b.TempDir(), bytes.NewReader(layer), Limits{}); err != nil {
			b.Fatal(err)
		}
	}
}

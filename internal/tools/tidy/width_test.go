package tidy

import (
	"os"
	"strings"
	"testing"
	"unicode/utf8"
)

// maxColumns is the limit on a line's width. A tab counts as four columns.
const maxColumns = 160

func TestLinesFit(t *testing.T) {
	for _, path := range goFiles(t) {
		source, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		for i, line := range strings.Split(string(source), "\n") {
			if width := utf8.RuneCountInString(line) + 3*strings.Count(line, "\t"); width > maxColumns {
				t.Errorf("%s:%d has %d columns, want at most %d: break it where it reads well", path, i+1, width, maxColumns)
			}
		}
	}
}

package forks

import (
	"slices"
	"testing"
)

func TestLostRows(t *testing.T) {
	before := rowCounts{"dropped": 1, "empty": 0, "grown": 1, "huge": -1, "now huge": 5, "shrunk": 5, "truncated": -1}
	after := rowCounts{"grown": 2, "huge": -1, "new": 1, "now huge": -1, "shrunk": 3, "truncated": 0}
	want := []string{
		"Warning: it dropped or renamed the table dropped of db, which had rows.",
		"Warning: the table shrunk of db went from 5 rows to 3.",
		"Warning: it emptied the table truncated of db.",
		"These tables of db are too large or too many to be checked for lost rows: huge, now huge.",
	}
	if got := lostRows("db", before, after); !slices.Equal(got, want) {
		t.Errorf("got %q", got)
	}
	if got := lostRows("db", nil, after); len(got) != 1 {
		t.Errorf("without counts, got %q", got)
	}
}

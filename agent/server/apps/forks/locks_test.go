package forks

import (
	"fmt"
	"slices"
	"testing"
)

func TestLocksAreReportedByTheirLongestSpell(t *testing.T) {
	log := newLockLog("db")
	for i := range 60 {
		tables := `null`
		switch {
		case i < 10:
			tables = `{"orders": 2, "items": 1, "users": 0}`
		case i < 30:
			tables = `{"orders": 1, "users": 0}`
		case i >= 55:
			tables = `{"items": 1}`
		}
		line := fmt.Sprintf("{\"At\": %f, \"Tables\": %s}\n\n", 1000+float64(i)/10, tables)
		fmt.Fprint(log, line[:7]) // output comes in any pieces
		fmt.Fprint(log, line[7:])
	}
	want := []string{
		"It locked the table orders of db against writes for 3.0 s, and against reads for 1.0 s.",
		"It held the rows that it wrote in the table users of db for 3.0 s.",
		"It locked the table items of db against writes for 1.0 s.",
	}
	if got := log.report(); !slices.Equal(got, want) {
		t.Errorf("report = %q, want %q", got, want)
	}
}

func TestABrokenWatchDoesNotSayThatNothingWasLocked(t *testing.T) {
	log := newLockLog("db")
	log.broken = true
	if got, want := log.report(), []string{"Warning: the locks in db were watched for only a part of the time."}; !slices.Equal(got, want) {
		t.Errorf("report = %q, want %q", got, want)
	}
}

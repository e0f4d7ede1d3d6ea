package forks

import (
	"strings"
	"testing"
)

func TestBrokenPages(t *testing.T) {
	type statuses = map[string]int
	for _, c := range []struct {
		before, now statuses
		gone        bool
		want        string
	}{
		{before: statuses{"a": 200, "b": 500}, now: statuses{"a": 500, "b": 500}, want: "a answers with status 500 instead of 200"},
		{before: statuses{"a": 200}},
		{before: statuses{"a": 200}, gone: true, want: "a does not answer"},
		{now: statuses{"a": 500, "b": 200}, want: "a answers with status 500"},
	} {
		if got := strings.Join(brokenPages(c.before, c.now, c.gone), ", "); got != c.want {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

package listfilter

import (
	"strings"
	"testing"
)

func TestFilterCost(t *testing.T) {
	large := strings.Repeat("x{1000}", 30)
	for filter, want := range map[string]string{
		`any TaskGroups as g { any g.Tasks as t { t.Name matches "^web-[0-9]{1,3}$" } }`: "",
		`(any Tags as a { a == "x" }) and (any Tags as b { b == "y" })`:                  "",
		`all Tags as a { all Tags as b { b != "x" } }`:                                   "move it outside",
		`ID matches "` + large + large + `"`:                                             "is too large",
		`ID matches "` + large + `" or not Name not matches "` + large + `"`:             "too large together",
	} {
		_, err := New(filter)
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%.80s: got %v, want %q", filter, err, want)
		}
	}
}

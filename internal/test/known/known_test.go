package known

import (
	"errors"
	"testing"
)

type recorder struct {
	testing.TB
	failed bool
}

func (r *recorder) Errorf(string, ...any) { r.failed = true }
func (r *recorder) Attr(_, _ string)      {}

func TestOnlyTheListedErrorPasses(t *testing.T) {
	failures = map[string]string{"listed": "502"}
	for _, c := range []struct {
		name  string
		err   error
		fails bool
	}{
		{"listed", errors.New("status 502"), false},
		{"listed", errors.New("rows are lost"), true},
		{"listed", nil, true},
		{"other", errors.New("status 502"), true},
		{"other", nil, false},
	} {
		r := &recorder{TB: t}
		Check(r, c.name, c.err)
		if r.failed != c.fails {
			t.Errorf("%s with the error %v: failed is %t", c.name, c.err, r.failed)
		}
	}
}

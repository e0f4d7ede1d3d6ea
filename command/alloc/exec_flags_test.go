package alloc

import (
	"flag"
	"fmt"
	"testing"
)

func TestExecFlags(t *testing.T) {
	t.Setenv("PASSED", "on")
	e, fs := &execCmd{}, flag.NewFlagSet("", flag.ContinueOnError)
	e.Flags(fs)
	if err := fs.Parse([]string{"-ti", "-e", "A=b=c", "-e", "=", "-env", "PASSED", "-env", "EMPTY="}); err != nil {
		t.Fatal(err)
	}
	if got := fmt.Sprint(e.env); got != "map[A:b=c EMPTY: PASSED:on]" || e.escape != "=" || !e.tty.on {
		t.Errorf("%+v", e)
	}
}

package builds

import (
	"strings"
	"testing"
)

func TestLaunched(t *testing.T) {
	const set = EnvLauncher + "=" + Launcher
	for _, c := range []struct{ env, args, want string }{
		{"A=b", "sh -c x", "sh -c x"},
		{set + " A=b", "sh -c x", Launcher + " -- sh -c x"},
		{set, "/cnb/process/web", "/cnb/process/web"},
		{set + " " + EnvLauncher + "=", "tar", "tar"},
	} {
		if got := strings.Join(Launched(strings.Fields(c.env), strings.Fields(c.args)), " "); got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

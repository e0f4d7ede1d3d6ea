package cnb

import (
	"strings"
	"testing"
)

func TestLaunched(t *testing.T) {
	const direct, bash = EnvLauncher + "=" + LaunchDirectly, EnvLauncher + "=" + LaunchInBash
	for _, c := range []struct{ env, args, want string }{
		{"A=b", "sh -c x", "sh -c x"},
		{direct + " A=b", "sh -c $x", launcher + " -- sh -c $x"},
		{bash, "sh -c $x", "/bin/bash -c exec " + launcher + ` "$0" 9>&1 >&2 exec sh -c '$x' >&9 9>&-`},
		{EnvLauncher + "=" + LaunchInSh, "ls", "/bin/sh -c exec " + launcher + ` -- /bin/sh -c "$0" 9>&1 >&2 exec ls >&9 9>&-`},
		{bash, "/cnb/process/web", "/cnb/process/web"},
		{direct, "/bin/sh -c /cnb/process/release", "/cnb/process/release"},
		{bash + " " + EnvLauncher + "=", "tar", "tar"},
	} {
		if got := strings.Join(Launched(strings.Fields(c.env), strings.Fields(c.args)), " "); got != c.want {
			t.Errorf("%+v: got %s", c, got)
		}
	}
}

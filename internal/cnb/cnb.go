// Package cnb starts commands in an image that Steppe has built with Cloud Native Buildpacks.
package cnb

import (
	"strings"

	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
)

// An image that Steppe has built with buildpacks has the variable EnvLauncher. Its value names the image's best shell.
// Only with Bash does the launcher read the scripts in .profile and profile.d.
const (
	EnvLauncher    = "STEPPE_LAUNCHER"
	LaunchInBash   = "bash"
	LaunchInSh     = "sh"
	LaunchDirectly = "direct"
)

// launcher sets the buildpacks' variables, such as PATH, and then runs a command.
const launcher = "/cnb/lifecycle/launcher"

var processType = lazy.Regexp(`^/cnb/process/[\w.+-]+$`)

// Launched returns the command that runs args in a container with the given environment. Release commands, cron jobs and shells
// replace the image's entrypoint, and would not find the app's interpreter without the launcher.
func Launched(env, args []string) []string {
	how := ""
	for _, pair := range env { // the last one counts
		if value, found := strings.CutPrefix(pair, EnvLauncher+"="); found {
			how = value
		}
	}
	// The buildpacks' scripts may print, which would damage a dump or an archive. So only the command gets standard output.
	const aside = ` "$0" 9>&1 >&2`
	script := "exec " + strings.Join(seq.Map(args, hint.Word), " ") + " >&9 9>&-"
	switch {
	case how == "" || len(args) == 0 || strings.HasPrefix(args[0], "/cnb/"):
		return args
	case len(args) == 3 && args[0] == "/bin/sh" && processType().MatchString(args[2]): // it is the launcher, and the image may have no shell
		return args[2:]
	case how == LaunchInBash:
		return []string{"/bin/bash", "-c", "exec " + launcher + aside, script}
	case how == LaunchInSh:
		return []string{"/bin/sh", "-c", "exec " + launcher + " -- /bin/sh -c" + aside, script}
	}
	return append([]string{launcher, "--"}, args...)
}

package builds

import (
	"strings"

	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/internal/seq"
)

// Buildpacks asks for a build with Cloud Native Buildpacks, in place of a Dockerfile.
type Buildpacks struct {
	// Builder is the image that has the lifecycle and the buildpacks.
	Builder string
	// Group, if set, replaces the builder's groups. Pre and Post are added to each group.
	Group, Pre, Post []Buildpack `json:",omitempty"`
	// Env has the project's own variables for the build. Those of the app and the build's arguments override them.
	Env map[string]string `json:",omitempty"`
}

// Buildpack is one of the builder's, unless Image, Dir or Script is set. Without a Version, the builder must have only one.
type Buildpack struct {
	ID, Version string
	// Image is a packaged buildpack, which names its own ID and version. Dir is a directory of the build's context.
	Image, Dir string  `json:",omitempty"`
	Script     *Script `json:",omitempty"`
	// Excluded keeps Dir out of the app's image.
	Excluded bool `json:",omitempty"`
}

// Script is an inline buildpack.
type Script struct{ API, Shell, Inline string }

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

package builds

import "strings"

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
}

// Script is an inline buildpack.
type Script struct{ API, Shell, Inline string }

const (
	// Launcher is the program in a buildpacks image that sets the buildpacks' variables, such as PATH, and then runs a command.
	Launcher = "/cnb/lifecycle/launcher"
	// EnvLauncher is set to Launcher in such an image if Steppe has built it.
	EnvLauncher = "STEPPE_LAUNCHER"
)

// Launched returns the command that runs args in a container with the given environment. Release commands, cron jobs and shells
// replace the image's entrypoint, and would not find the app's interpreter without the launcher.
func Launched(env, args []string) []string {
	wanted := false
	for _, pair := range env { // the last one counts
		if value, found := strings.CutPrefix(pair, EnvLauncher+"="); found {
			wanted = value == Launcher
		}
	}
	if !wanted || len(args) == 0 || strings.HasPrefix(args[0], "/cnb/") {
		return args
	}
	return append([]string{Launcher, "--"}, args...)
}

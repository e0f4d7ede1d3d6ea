package builds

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

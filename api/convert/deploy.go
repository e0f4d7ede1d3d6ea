package convert

// Build is the build section of a Compose service. Its maps are never nil.
type Build struct {
	// Image is the name under which a user would load the image.
	Image string
	// Dockerfile is a path, or empty for the usual one in Context. Inline is a Dockerfile's text.
	Context, Dockerfile, Inline string
	Target, Arch                string
	Args                        map[string]string
	Secrets                     map[string][]byte
	NoCache                     bool
	// SecretFiles have the project's variables and secrets.
	SecretFiles []string
	// Bases maps names of images in the Dockerfile to the images that they stand for, such as those of other services.
	Bases map[string]string
}

// Built is the outcome of a Build. Without an Image, the user has to load one.
type Built struct {
	Image, Arch string
	Ports       []int
	// Config is the image's configuration as JSON, if that was asked for.
	Config []byte
}

// Template is what a Compose file in the style of Coolify's templates asks for.
type Template struct {
	Project string
	// Names are the variables that begin with SERVICE_. Their values belong in Env, which has those of the user.
	Names []string
	Env   map[string]string
	// Sites are the NAMEs of SERVICE_URL_NAME and SERVICE_FQDN_NAME, the main one first. Those that get an entry in URLs are served there.
	Sites []string
	URLs  map[string]string
}

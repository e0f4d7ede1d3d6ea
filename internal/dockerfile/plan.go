// Package dockerfile turns a Dockerfile into a plan of steps, in which every variable is expanded and every default is filled in.
// It reads no file and runs nothing. The parser is BuildKit's, so call it in a command or a build's process, and not in an agent.
package dockerfile

import (
	"fmt"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"
)

// Limits of a Dockerfile.
const (
	MaxBytes        = 256 << 10
	MaxInstructions = 1000
	// maxExpanded bounds the text that variables expand to, since each line can double a value.
	maxExpanded = 8 << 20
)

// NoStage stands where a stage's index would: for a base that is an image, and for files from the build context.
const NoStage = -1

// Options are the inputs of a plan besides the Dockerfile.
type Options struct {
	// Name is the file's name in messages. The default is "Dockerfile".
	Name   string
	Target string
	Args   map[string]string
	// Variables are the app's. An ARG takes one, unless Args has its name.
	Variables map[string]Variable
	// Arch is the builder's architecture. The default is that of this process.
	Arch string
	// Outline passes over what Steppe cannot build, for a caller that only wants to know about an image that Docker may build.
	Outline bool
	// Image returns an image's configuration. It is called once for each image that the target needs.
	Image func(name string) (*v1.ConfigFile, error)
}

// Plan is all that a build has to do.
type Plan struct {
	// Stages refer only to earlier ones, and the last is the target. An image is a stage without steps.
	Stages []*Stage
	// Config is the new image's, without its layers, history and time.
	Config v1.ConfigFile
	// StartInterval is that of the HEALTHCHECK, for which Config has no field.
	StartInterval time.Duration
	Warnings      []string
	Uses          []Use
}

// Stage is a root file system: an image, or steps on top of another stage or of an empty directory.
type Stage struct {
	Name  string // after AS
	Line  int
	Image string // as written; if it is set, Base is NoStage and there are no steps
	Base  int    // an index of Plan.Stages, or NoStage
	Steps []Step
}

// Step makes one layer. One of Run, Copy and Mkdir is set.
type Step struct {
	Line int
	// Text is the instruction as written, without its heredocs.
	Text  string
	Run   *Run
	Copy  *Copy
	Mkdir *Mkdir
}

// Run is a RUN instruction.
type Run struct {
	Args []string
	Env  []string
	// Proxy holds further variables, such as HTTP_PROXY, which do not belong in a cache key.
	Proxy     []string
	Dir       string
	User      string
	NoNetwork bool
	Mounts    []Mount
}

// The types of a Mount.
const (
	MountBind   = "bind"
	MountCache  = "cache"
	MountTmpfs  = "tmpfs"
	MountSecret = "secret"
	MountScript = "script" // a heredoc that begins with #!
)

// Mount is something that a Run sees, and that is no part of its layer.
type Mount struct {
	Type string
	// Target is absolute. It is empty for a secret that is only a variable.
	Target string
	// From and Source give the files of a bind mount. What is written to one is discarded.
	From     int
	Source   string
	ReadOnly bool
	ID       string // of a cache or a secret
	Env      string // the variable that gets a secret
	Required bool   // whether a missing secret is an error
	Size     int64  // of a tmpfs, or 0
	Data     string // of a script
	// Mode, UID and GID are those of a secret, a script or a new cache.
	Mode, UID, GID uint32
}

// Copy is a COPY or ADD instruction.
type Copy struct {
	From    int      // an index of Plan.Stages, or NoStage
	Sources []string // paths, which may have wildcards
	Inline  []File
	// URL is a download, which takes the place of From, Sources and Inline. Checksum is its SHA-256 in hex, if that is known.
	URL, Checksum string
	// Dest is absolute, and ends in a slash if it must be a directory.
	Dest         string
	Chown, Chmod string
	Exclude      []string
	Parents      bool
	Unpack       bool
}

// File is a heredoc that is copied.
type File struct{ Name, Data string }

// Mkdir makes the missing directories of a WORKDIR instruction.
type Mkdir struct{ Path, User string }

// Error is a failure at a line of a Dockerfile.
type Error struct {
	Name string
	Line int
	Err  error
}

// Error implements error.
func (e *Error) Error() string { return fmt.Sprintf("%s:%d: %v", e.Name, e.Line, e.Err) }

// Unwrap returns the cause.
func (e *Error) Unwrap() error { return e.Err }

// Entrypoint returns the ENTRYPOINT that a Dockerfile sets itself, without that of a base image. It returns nil for a file with mistakes.
func Entrypoint(text []byte, o Options) []string {
	plan, err := Outline(text, o.Target, o.Args)
	if err != nil {
		return nil
	}
	return plan.Config.Config.Entrypoint
}

// Package builds describes the builds of container images. A build runs as a batch job, which is purged at its end, and its
// image belongs to its namespace.
package builds

//go:generate go tool msgp -file build.go -o codec_gen.go -tests=false -io=false
//msgp:ignore Request Input Variable Login Receipt

// The states of a build.
const (
	Pending   = "pending" // it has no node yet
	Running   = "running"
	Complete  = "complete"
	Failed    = "failed"
	Cancelled = "cancelled"
)

const (
	// Task is the name of the group and of the task in a build's job.
	Task = "build"
	// MaxActive limits the builds of one namespace that have not ended, and MaxKept those that have.
	MaxActive = 20
	MaxKept   = 100
	// MaxInputBytes limits an Input as JSON.
	MaxInputBytes = 4 << 20
)

// Build is the record of one build.
type Build struct {
	Namespace, ID string
	// Name is the image's, as its author wrote it.
	Name   string
	Status string
	// Reason says why the build waits, has failed or was cancelled. For a complete build it is a warning.
	Reason string
	// Key, Push and MemoryMB are those of the Request. Key is dropped if the build has downloaded files.
	Key      string
	Push     bool
	MemoryMB int
	// Arch is the architecture of the build's node, which is the only one that can run the image.
	Arch string
	// By is the name of the author's token.
	By string
	// JobIndex is the JobModifyIndex of the job as the servers wrote it. No other version of the job can build.
	JobIndex                  uint64
	AllocID, NodeID, NodeName string
	// Digest is the image's, and Bases are the images that it was made from.
	Digest string
	Bases  []Base
	// CreateTime and EndTime are in unix nanoseconds.
	CreateTime, EndTime      int64
	CreateIndex, ModifyIndex uint64
}

// Base is an image that a build has used. Digest is empty if it came from a registry.
type Base struct{ Name, Digest string }

// Ended reports whether the build's status is final.
func (b *Build) Ended() bool { return b.Status != Pending && b.Status != Running }

// JobID is the ID of the build's job.
func (b *Build) JobID() string { return "build-" + b.ID }

// ACLScope is the name by which access control grants access to the build.
func (b *Build) ACLScope() string { return b.Namespace }

// Request starts a build, and cancels earlier builds of the same name.
type Request struct {
	Name string
	// Key is any hash of the Dockerfile, its arguments and the context. If the image that has the name was built with
	// the same key and from the same bases, that build is returned and nothing runs.
	Key string
	// Push also sends the image to the registry in its name.
	Push bool
	// MemoryMB is the build's limit. With 0 it depends on what is free.
	MemoryMB int
	// Arch, if set, chooses the node's architecture.
	Arch string
}

// Input is what a build gets besides its context. It goes to the build's process, and is not stored.
type Input struct {
	// Dockerfile is the file's content, and File its name in messages.
	Dockerfile []byte
	File       string
	// Buildpacks, if set, takes the place of the Dockerfile.
	Buildpacks *Buildpacks `json:",omitempty"`
	Target     string
	Args       map[string]string
	Secrets    map[string][]byte
	// Variables are those of the app. An ARG of the name takes one, unless Args has it.
	Variables []Variable `json:",omitempty"`
	// NoCache runs every step, and asks registries for newer base images.
	NoCache bool
	// Login is for a push.
	Login Login
}

// Variable is an environment variable of the app that is being built.
type Variable struct {
	Name, Value string
	// Always gives it to every RUN, also without an ARG. Secret keeps it out of the image and the log.
	Always, Secret bool
}

// Login is a user of a registry.
type Login struct{ Username, Password string }

// Receipt answers an upload. After the manifest, Wanted has a bit for each file that the node lacks.
type Receipt struct {
	Wanted []byte
	// Variables counts those of the Input that the build has understood. 0.5.0 reads this and Buildpacks.
	Variables int `json:",omitempty"`
	// Buildpacks is set if the build has understood that field of the Input.
	Buildpacks bool `json:",omitempty"`
}

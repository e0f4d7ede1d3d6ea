package msg

import (
	"time"
)

// ExecStart names a command to run in a running task.
type ExecStart struct {
	QueryOptions
	AllocID string
	Task    string // may be "" if there is only one task
	Command []string
	TTY     bool
	// Setup is sent instead of Command.
	Setup *ExecSetup `msg:",omitempty"`
	// Action is sent instead of Command, and names an action of the task.
	Action string `msg:",omitempty"`
	// JobID and Group, if set, are the job and group that the caller expects the action's allocation to belong to.
	JobID string `msg:",omitempty"`
	Group string `msg:",omitempty"`
	// Attach is sent instead of Command. The input then goes to the task's own process, and there is no output. With Once,
	// the end of the caller's input ends the task's.
	Attach bool `msg:",omitempty"`
	Once   bool `msg:",omitempty"`
}

// ExecSetup is a command that runs with a different user, directory or environment than its task.
type ExecSetup struct {
	Command []string          `json:"command"`
	User    string            `json:"user"`
	WorkDir string            `json:"work_dir"`
	Env     map[string]string `json:"env"`
}

// NoCommand is the error text for an ExecStart without a command.
const NoCommand = "no command is named"

// TerminalSize is the size of a terminal, in character cells.
type TerminalSize struct{ Height, Width int }

// ExecInput is a message from the caller to an exec command. Only the first message has Start set.
type ExecInput struct {
	Start    *ExecStart    `msg:",omitempty"`
	Stdin    []byte        `msg:",omitempty"`
	StdinEnd bool          `msg:",omitempty"` // the caller has closed stdin
	Size     *TerminalSize `msg:",omitempty"`
}

// ExecOutput is what a command writes. The last one has Exited.
type ExecOutput struct {
	Stdout   []byte `msg:",omitempty"`
	Stderr   []byte `msg:",omitempty"`
	Exited   bool   `msg:",omitempty"`
	ExitCode int    `msg:",omitempty"`
}

// ForwardStart names a TCP port of an allocation: a number inside its network, or a
// port's label.
type ForwardStart struct {
	QueryOptions
	AllocID string
	Task    string // "" means whichever task has the port
	Port    string
}

// ForwardData is a piece of a forwarded connection, in either direction. The caller's first message has Start. The
// node's first message is empty, and confirms that the connection is established.
type ForwardData struct {
	Start *ForwardStart `msg:",omitempty"`
	Data  []byte        `msg:",omitempty"`
	End   bool          `msg:",omitempty"` // nothing more comes in this direction
}

// Image is one image that a node keeps.
type Image struct {
	Digest            string
	Names             []string
	Size              int64 // bytes
	Created, LastUsed time.Time
	Tasks             []string // ids of the tasks that use the image
	HiddenTasks       int      `msg:",omitempty" json:",omitempty"` // how many more do, which the caller may not read
	Ports             []string // from its EXPOSE instructions, such as "80/tcp"
	// Volumes are the paths of its VOLUME instructions. VolumesKnown is false if they could not be read.
	Volumes      []string
	VolumesKnown bool
}

// ImagesRequest asks for the images of a node.
type ImagesRequest struct {
	QueryOptions
	NodeID string
}

// ImagesResponse lists images.
type ImagesResponse struct {
	QueryMeta
	Images []*Image
}

// ImagePullRequest has a node pull an image from its registry.
type ImagePullRequest struct {
	WriteOptions
	NodeID string
	Ref    string
	// Login is added by the server that hands the request on.
	Login *RegistryLogin `msg:",omitempty" json:"-"`
}

// ImagePullReport is how far a pull has come, in bytes; the last one has Image. Total is 0
// while it is not known.
type ImagePullReport struct {
	Done, Total int64
	Image       *Image `json:",omitempty"`
}

// ImagePruneRequest removes images of a node that no task uses: those of Names, or all.
type ImagePruneRequest struct {
	WriteOptions
	NodeID    string
	Names     []string
	UnusedFor time.Duration // keep images that were used within this time
}

// ImagePruneResponse is what was removed.
type ImagePruneResponse struct {
	Images []*Image
	Freed  int64 // bytes
}

// ImageLoadStart names the node that takes an archive of images.
type ImageLoadStart struct {
	WriteOptions
	NodeID string
}

// ImageLoadPart is a piece of an archive of images. The first one has Start.
type ImageLoadPart struct {
	Start *ImageLoadStart `msg:",omitempty"`
	Data  []byte          `msg:",omitempty"`
}

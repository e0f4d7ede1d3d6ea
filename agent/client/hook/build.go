package hook

import (
	"context"
	"fmt"

	"github.com/steppe-project/steppe/agent/client/allocdir"
	"github.com/steppe-project/steppe/agent/client/attach"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/plugins"
)

// Decoder encodes a task's config block for its driver, with ${...} replaced
// by vars. *host.Decoder is one.
type Decoder interface {
	Decode(config map[string]any, vars map[string]string) ([]byte, error)
}

// Build holds the state for preparing one start of a task. The caller sets all fields but Env and Config, which
// Prepare fills in.
type Build struct {
	TaskID string // unique to this start: <alloc id>/<task>/<8 hex>
	Alloc  *model.Allocation
	Job    *model.Job
	Group  *model.TaskGroup
	Task   *model.Task
	Node   *model.Node
	Region string
	Dir    *allocdir.Dir
	Caps   *plugins.Capabilities
	Schema Decoder
	// HostEnv is the part of the agent's environment that tasks inherit.
	HostEnv map[string]string
	// Attached is the task's network and volume attachments, or nil if it has none.
	Attached *attach.Task
	// Tokens are the task's signed identity tokens, by environment variable.
	Tokens map[string]string
	// Rendered are the variables of templates with env = true. Their values are not interpolated.
	Rendered map[string]string
	// MapsUsers is set if the namespace puts the task into a user namespace.
	MapsUsers bool
	// AppEnv has what the servers tell the task of its app.
	AppEnv map[string]string
	// Links are the Services whose variables a Kubernetes pod gets.
	Links []kube.Link

	Env    *Env
	Config *plugins.TaskConfig
}

// Step is one part of the preparation.
type Step struct {
	Name string
	Run  func(context.Context, *Build) error
}

// Steps lists the preparation steps in the order in which they run.
var Steps = []Step{
	{"identity", identity},
	{"environment", environment},
	{"directories", directories},
	{"dispatch payload", payload},
	{"resources", resources},
	{"attachments", applyAttachments},
	{"logs", logs},
	{"driver configuration", driverConfig},
}

// Prepare runs all Steps. Errors are worded for the job's author.
func Prepare(ctx context.Context, b *Build) error {
	b.Config = &plugins.TaskConfig{}
	for _, s := range Steps {
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := s.Run(ctx, b); err != nil {
			return fmt.Errorf("%s: %w", s.Name, err)
		}
	}
	return nil
}

// identity fills in the ids and names of the task, allocation, job and node.
func identity(_ context.Context, b *Build) error {
	c := b.Config
	c.ID = b.TaskID
	c.Name = b.Task.Name
	c.AllocID = b.Alloc.ID
	c.JobID = b.Alloc.JobID
	c.JobName = b.Job.Name
	c.ParentJobID = b.Job.ParentID
	c.GroupName, c.Namespace = b.Group.Name, b.Alloc.Namespace
	c.NodeID, c.NodeName = b.Node.ID, b.Node.Name
	c.Confined = true
	return nil
}

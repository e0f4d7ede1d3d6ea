package hook

import (
	"context"
	"path"
	"strings"

	"github.com/steppe-project/steppe/agent/client/allocdir"
	"github.com/steppe-project/steppe/internal/subpath"
	"github.com/steppe-project/steppe/plugins"
)

// Lay creates a task's environment and directories, so that artifacts and templates can be written before Prepare
// runs.
func Lay(ctx context.Context, b *Build) error {
	b.Config, b.Env = &plugins.TaskConfig{}, NewEnv(b)
	if err := directories(ctx, b); err != nil {
		return err
	}
	return payload(ctx, b) // write the payload now, because a template may read it
}

// Path converts a destination from the job file to a path in the allocation's directory. An absolute destination is
// taken as relative to the task's directory.
func (b *Build) Path(destination string) (string, error) {
	name := path.Clean(b.Env.Replace(destination))
	rel, onMachine := strings.CutPrefix(name, b.Dir.Path()+"/")
	if name = strings.TrimPrefix(name, "/"); subpath.Within(name, allocdir.Shared) && Isolated(b.Caps) {
		rel = name // an isolated task sees the shared directory at /alloc
	} else if !onMachine {
		rel = path.Join(b.Task.Name, name)
	}
	return b.Dir.Locate(b.Task.Name, rel), allocdir.Writable(b.Task.Name, rel)
}

package alloc

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/client/allocdir"
	"github.com/steppe-project/steppe/agent/client/check"
	"github.com/steppe-project/steppe/agent/client/task"
	"github.com/steppe-project/steppe/agent/client/template"
	"github.com/steppe-project/steppe/internal/lazy"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/plugins"
)

const (
	handleName = "handle"
	onDisk     = "secrets/ is on disk until the allocation ends, because this agent may not mount a tmpfs: run it as root"
)

// sealHandle encrypts a handle whose environment may contain secrets. It returns a copy without them, which is
// safe to write to disk.
func (p *startPlan) sealHandle(h *plugins.TaskHandle, caps *plugins.Capabilities) (*plugins.TaskHandle, error) {
	if len(p.tokenEnv) == 0 && !slices.ContainsFunc(p.task.Templates, func(t *model.Template) bool { return t.Envvars }) {
		return h, nil
	}
	bare, config := *h, *h.Config
	bare.Config = &config
	config.Env = nil
	config.Msgpack = nil
	if !caps.RotatesLogs {
		bare.DriverState = nil // may hold secrets: third-party drivers copy the task config into it
	}
	return &bare, p.r.dir.Seal(p.task.Name, handleName, h)
}

// wholeHandle decrypts the complete task handle that sealHandle saved. That copy is lost in a reboot, but so is the task, and
// then the handle without secrets is enough.
func wholeHandle(dir *allocdir.Dir, bare *plugins.TaskHandle) *plugins.TaskHandle {
	var h plugins.TaskHandle
	if bare.Config.Env == nil && dir.Unseal(bare.Config.Name, handleName, &h) && h.Config.ID == bare.Config.ID {
		return &h
	}
	return bare
}

// secretsDir manages a task's secrets/ directory, which hook.Lay mounts. It implements preparer.
type secretsDir struct {
	noSteps
	r    *Runner
	task string
}

// Install implements preparer.
func (s *secretsDir) Install(_ context.Context, p *startPlan) error {
	if !p.ran && !s.r.dir.InMemory(s.task) {
		p.note(task.SetupEvent(time.Now(), onDisk))
	}
	return nil
}

// Undo implements preparer.
func (s *secretsDir) Undo() {
	if err := s.r.dir.DropSecrets(s.task); err != nil {
		s.r.log.Warn("secrets/ stays until the allocation's directory is removed", "task", s.task, "error", err)
	}
}

var signedToken = lazy.Regexp(`eyJ[\w-]+\.[\w-]+\.[\w-]+`)

// mask hides tokens and the values of variables in a text that goes to the servers.
func (r *Runner) mask(text string) string {
	if strings.Contains(text, "eyJ") {
		text = signedToken().ReplaceAllString(text, "***")
	}
	var values []string
	for _, t := range r.tasks {
		values = append(values, t.templates.Values()...)
	}
	return template.Mask(text, values)
}

func (r *Runner) masked(probe check.Probe) check.Probe {
	return func(ctx context.Context) check.Result {
		result := probe(ctx)
		result.Output = r.mask(result.Output)
		return result
	}
}

package tasks

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"time"

	"github.com/steppe-project/steppe/drivers/shim/session"
	"github.com/steppe-project/steppe/plugins"
)

// Visits implements plugins.ExecTasker for a driver that says how a command is run
// beside a task of its Set.
type Visits struct {
	Set *Set
	// Beside plans a command for a task that runs.
	Beside func(t *Task, v *Visit) (session.Command, error)
}

// Visit is a command to run beside a task.
type Visit struct {
	// Command has at least one word.
	Command []string
	// Config is the task's, with the user and variables that the caller has asked for.
	Config *plugins.TaskConfig
	// User and WorkDir are "" unless the caller has asked for others than the task's.
	User, WorkDir string
}

// ExecTask implements plugins.ExecTasker.
func (v Visits) ExecTask(ctx context.Context, id string, command []string, timeout time.Duration) (*plugins.ExecResult, error) {
	cmd, err := v.plan(id, &plugins.ExecOptions{Command: command})
	if err != nil {
		return nil, err
	}
	return session.Capture(ctx, cmd, timeout)
}

// ExecTaskStreaming implements plugins.ExecTasker.
func (v Visits) ExecTaskStreaming(ctx context.Context, id string, opts *plugins.ExecOptions) (*plugins.ExitResult, error) {
	cmd, err := v.plan(id, opts)
	if err != nil {
		return nil, err
	}
	return session.Stream(ctx, cmd, opts)
}

func (v Visits) plan(id string, opts *plugins.ExecOptions) (session.Command, error) {
	t, err := v.Set.Get(id)
	if err != nil {
		return nil, err
	}
	if _, over := t.Shim.Exited(); over {
		return nil, errors.New("the task is not running")
	}
	if len(opts.Command) == 0 {
		return nil, errors.New("no command to run")
	}
	config := *t.Config
	config.User = cmp.Or(opts.User, config.User)
	config.Env = map[string]string{}
	maps.Copy(config.Env, t.Config.Env)
	maps.Copy(config.Env, opts.Env)
	return v.Beside(t, &Visit{Command: opts.Command, Config: &config, User: opts.User, WorkDir: opts.WorkDir})
}

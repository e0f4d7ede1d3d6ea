package tasks

import (
	"context"
	"errors"

	"github.com/steppe-project/steppe/drivers/shim"
	"github.com/steppe-project/steppe/drivers/shim/cgroup"
	"github.com/steppe-project/steppe/plugins"
)

// Plan describes how to start a task: the shim's configuration, the cgroup and the state for its handle.
type Plan struct {
	Shim  *shim.Config
	Scope *cgroup.Scope
	State State
	// Warnings become events of the task.
	Warnings []string
}

// NewPlan returns a plan with the control directory, cgroup and log settings for c's next run. c must have passed
// CheckConfig. The parameter outside sets State.Outside: the job chose cgroups of its own.
func (s *Set) NewPlan(c *plugins.TaskConfig, outside bool) *Plan {
	p := &Plan{State: State{Dir: ControlDir(c), Reserved: IsReserved(c), Outside: outside}}
	p.Scope = s.Scope(c, p.State)
	p.Shim = &shim.Config{
		Dir: p.State.Dir, Title: c.AllocID + "/" + c.Name, WorkDir: "/",
		KillDir: p.Scope.KillDir(), Stdout: c.StdoutPath, Stderr: c.StderrPath,
	}
	if l := c.Logs; l != nil {
		p.Shim.Logs = &shim.LogFiles{Dir: l.Dir, Name: l.Name, MaxFiles: l.MaxFiles, MaxBytes: l.MaxBytes}
	}
	return p
}

// Start starts and registers a task. It calls plan once the task's ID is reserved, and clears the remains of
// earlier runs before the start. After an error nothing is left behind.
func (s *Set) Start(ctx context.Context, c *plugins.TaskConfig, plan func() (*Plan, error)) (*plugins.TaskHandle, error) {
	if err := CheckConfig(c); err != nil {
		return nil, err
	}
	done, err := s.Reserve(c.ID)
	if err != nil {
		return nil, err
	}
	defer done()
	p, err := plan()
	if err != nil {
		return nil, err
	}
	if err := s.Prepare(ctx, c, p.Scope); err != nil {
		return nil, err
	}
	if p.Shim.Launch == nil { // a launcher makes the control groups itself
		if err := p.Scope.Create(); err != nil {
			return nil, plugins.Recoverable(err)
		}
		if c.Resources != nil {
			p.Scope.SetCPUWeight(c.Resources.CPUShares)
		}
		if r := c.Resources; r != nil && r.Linux != nil && r.Linux.CPUQuota > 0 {
			_ = p.Scope.SetCPUQuota(r.Linux.CPUQuota) // the agent tries again, and tells the user of a failure
		}
	}
	held, err := shim.Start(ctx, p.Shim)
	if err != nil {
		se := (*shim.StartError)(nil)
		final := errors.As(err, &se) && !se.Recoverable()
		err = errors.Join(err, p.Scope.Remove())
		if final {
			return nil, err
		}
		return nil, plugins.Recoverable(err)
	}
	held.Warnings = append(held.Warnings, p.Warnings...)
	return s.Add(&Task{Config: c, Shim: held, Scope: p.Scope, State: p.State})
}

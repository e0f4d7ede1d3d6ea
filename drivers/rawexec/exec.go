package rawexec

import (
	"cmp"
	"context"
	"os"

	"github.com/steppe-project/steppe/drivers/shim"
	"github.com/steppe-project/steppe/drivers/shim/session"
	"github.com/steppe-project/steppe/drivers/shim/tasks"
	"github.com/steppe-project/steppe/plugins"
)

// prepareExec prepares a command to execute with the task's user, environment, directory and cgroups.
func (d *Driver) prepareExec(t *tasks.Task, v *tasks.ExecRequest) (session.Command, error) {
	conf, err := parseTask(t.Config.Msgpack)
	if err != nil {
		return nil, err
	}
	conf.command = v.Command[0]
	conf.args = v.Command[1:]
	conf.workDir = cmp.Or(v.WorkDir, conf.workDir)
	p, err := d.plan(d.settings(), v.Config, conf)
	if err != nil {
		return nil, err
	}
	p.Shim.OOMScoreAdj = nil
	p.Shim.Logs = nil
	p.Shim.KillDir = ""
	return &execCommand{config: p.Shim}, nil
}

// execCommand implements session.Command.
type execCommand struct {
	config  *shim.Config
	running *shim.ExecProcess
}

func (v *execCommand) StartPipes(ctx context.Context, stdin, stdout, stderr *os.File) (err error) {
	v.running, err = shim.Enter(ctx, v.config, stdin, stdout, stderr, false)
	return err
}

func (v *execCommand) StartTerminal(ctx context.Context) (*os.File, error) {
	master, slave, err := session.OpenTerminal()
	if err != nil {
		return nil, err
	}
	defer slave.Close()
	if c := v.config.Credential; c != nil {
		_ = slave.Chown(int(c.UID), -1) // only matters to programs that reopen the terminal
	}
	v.config.Env = session.TerminalEnv(v.config.Env)
	if v.running, err = shim.Enter(ctx, v.config, slave, slave, slave, true); err != nil {
		master.Close()
		return nil, err
	}
	return master, nil
}

func (v *execCommand) Wait() (plugins.ExitResult, error) {
	code, signal, err := v.running.Wait()
	return plugins.ExitResult{ExitCode: code, Signal: signal}, err
}

func (v *execCommand) Kill() error { return v.running.Kill() }

// Pid implements session.Leader.
func (v *execCommand) Pid() int { return v.running.Pid() }

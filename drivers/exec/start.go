package exec

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/steppe-project/steppe/drivers/oci"
	"github.com/steppe-project/steppe/drivers/shim/cgroup"
	"github.com/steppe-project/steppe/drivers/shim/session"
	"github.com/steppe-project/steppe/drivers/shim/settings"
	"github.com/steppe-project/steppe/drivers/shim/tasks"
	"github.com/steppe-project/steppe/internal/errtext"
	"github.com/steppe-project/steppe/plugins"
)

// defaultUser and defaultPath apply to tasks that set no user or no PATH.
const (
	defaultUser = tasks.DefaultUser
	defaultPath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
)

// taskConfig is a job's config block.
type taskConfig struct {
	command         string
	args            []string
	workDir         string
	pidMode         string
	ipcMode         string
	capAdd, capDrop []string
	pidsLimit       int64
	oomScoreAdj     int64
	groupsV1        map[string]string
}

func parseTask(conf config, msgpack []byte) (*taskConfig, error) {
	b := settings.Parse(msgpack)
	t := &taskConfig{
		command: b.String("command"), args: b.Strings("args"), workDir: cmp.Or(b.String("work_dir"), "/"),
		pidMode: cmp.Or(b.String("pid_mode"), conf.pidMode), ipcMode: cmp.Or(b.String("ipc_mode"), conf.ipcMode),
		capAdd: b.Strings("cap_add"), capDrop: b.Strings("cap_drop"), pidsLimit: b.Int("pids_limit"),
		oomScoreAdj: b.Int("oom_score_adj"), groupsV1: b.Map("cgroup_v1_override"),
	}
	if err := errors.Join(b.Err(), checkMode("pid_mode", t.pidMode), checkMode("ipc_mode", t.ipcMode)); err != nil {
		return nil, err
	}
	switch {
	case t.command == "":
		return nil, errors.New("command must be set")
	case !filepath.IsAbs(t.workDir):
		return nil, fmt.Errorf("work_dir %q must be an absolute path", t.workDir)
	case t.pidsLimit < 0:
		return nil, fmt.Errorf("pids_limit %d must not be negative", t.pidsLimit)
	case t.oomScoreAdj < 0 || t.oomScoreAdj > 1000:
		return nil, fmt.Errorf("oom_score_adj %d must be from 0 to 1000", t.oomScoreAdj)
	}
	return t, nil
}

// StartTask implements plugins.TaskRunner.
func (d *Driver) StartTask(ctx context.Context, c *plugins.TaskConfig) (*plugins.TaskHandle, *plugins.NetworkOverride, error) {
	handle, err := d.Start(ctx, c, func() (*tasks.Plan, error) {
		if err := d.usable(); err != nil {
			return nil, err
		}
		return d.plan(c)
	})
	return handle, nil, err
}

func (d *Driver) plan(c *plugins.TaskConfig) (*tasks.Plan, error) {
	conf := d.settings()
	t, err := parseTask(conf, c.Msgpack)
	if err != nil {
		return nil, err
	}
	plan := d.NewPlan(c, false)
	p := &planner{conf: conf, c: c, t: t, tree: d.Tree(), scope: plan.Scope, dir: plan.State.Dir}
	hidden, err := p.permit()
	if err != nil {
		return nil, err
	}
	spec, err := p.spec()
	if err != nil {
		return nil, err
	}
	spec.Config.MaskPaths = append(spec.Config.MaskPaths, hidden...)
	plan.Warnings = p.warnings
	plan.Shim.Files = p.files
	plan.Shim.Init = t.pidMode == modePrivate
	plan.SetOOMScore(t.oomScoreAdj, c.Resources, spec.Config.Cgroups.Memory)
	return plan, oci.Launch(plan, spec)
}

// prepareExec prepares a command to execute in the task's container.
func (d *Driver) prepareExec(task *tasks.Task, v *tasks.ExecRequest) (session.Command, error) {
	conf := d.settings()
	t, err := parseTask(conf, task.Config.Msgpack)
	if err != nil {
		return nil, err
	}
	t.command = v.Command[0]
	t.args = v.Command[1:]
	t.workDir = cmp.Or(v.WorkDir, t.workDir)
	p := &planner{conf: conf, c: v.Config, t: t, tree: d.Tree(), scope: task.Scope, dir: task.State.Dir}
	spec, err := p.spec()
	if err != nil {
		return nil, err
	}
	return oci.Inside(task, spec, "")
}

// resolveUser finds the task's user on the machine, whose user database the task
// sees too.
func resolveUser(conf config, name string) (*tasks.User, error) {
	u, err := tasks.LookupUser(cmp.Or(name, defaultUser))
	if err != nil {
		return nil, err
	}
	return u, tasks.CheckUser(u, conf.deniedUIDs, conf.deniedGIDs)
}

// findCommand returns the command's path inside the container. It looks in /local and in the task's directory
// first; otherwise it returns the name unchanged, to be looked up in PATH.
func findCommand(command string, v *view) (string, error) {
	if filepath.IsAbs(command) {
		return command, nil
	}
	for _, dir := range []string{"/local", "/"} {
		p := filepath.Join(dir, command)
		if info, known := v.stat(p); known && info != nil && info.Mode().IsRegular() {
			return p, nil
		}
	}
	if strings.ContainsRune(command, '/') {
		return "", fmt.Errorf("%s: no %s below /local or / inside the task's file system", errtext.CommandNotFound, command)
	}
	return command, nil
}

// checkWorkDir rejects a missing working directory, which libcontainer would silently create.
func checkWorkDir(dir string, v *view) error {
	info, known := v.stat(dir)
	switch {
	case !known:
		return nil
	case info == nil:
		return fmt.Errorf("the working directory %s does not exist inside the task's file system", dir)
	case !info.IsDir():
		return fmt.Errorf("the working directory %s is not a directory", dir)
	}
	return nil
}

// joinLast lists the v1 cgroups that the job names. The task joins them after libcontainer has set up its own.
func (p *planner) joinLast(tree *cgroup.Tree) ([]string, error) {
	var files []string
	if len(p.t.groupsV1) > 0 && tree.Version() != cgroup.V1 {
		return nil, errors.New("cgroup_v1_override needs a machine with cgroup v1")
	}
	for controller, path := range p.t.groupsV1 {
		files = append(files, tree.Resolve(controller, path))
	}
	return files, nil
}

// CheckTask validates a task's encoded config block. It reports only errors that do not depend on the node.
func CheckTask(msgpack []byte) error {
	_, err := parseTask(config{pidMode: modePrivate, ipcMode: modePrivate}, msgpack)
	return err
}

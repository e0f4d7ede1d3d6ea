package rawexec

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/drivers/shim/cgroup"
	"github.com/steppe-project/steppe/drivers/shim/settings"
	"github.com/steppe-project/steppe/drivers/shim/tasks"
	"github.com/steppe-project/steppe/internal/errtext"
	"github.com/steppe-project/steppe/plugins"
)

// taskConfig is a job's config block.
type taskConfig struct {
	command       string
	args          []string
	workDir       string
	groupsV1      map[string]string
	groupV2       string
	deniedEnvVars []string
	oomScoreAdj   int64
}

func parseTask(msgpack []byte) (*taskConfig, error) {
	b := settings.Parse(msgpack)
	t := &taskConfig{
		command: b.String("command"), args: b.Strings("args"), workDir: b.String("work_dir"),
		groupsV1: b.Map("cgroup_v1_override"), groupV2: b.String("cgroup_v2_override"),
		deniedEnvVars: b.Strings("denied_envvars"), oomScoreAdj: b.Int("oom_score_adj"),
	}
	if err := b.Err(); err != nil {
		return nil, err
	}
	switch {
	case t.command == "":
		return nil, errors.New("command must be set")
	case t.workDir != "" && !filepath.IsAbs(t.workDir):
		return nil, fmt.Errorf("work_dir %q must be an absolute path", t.workDir)
	case t.oomScoreAdj < 0 || t.oomScoreAdj > 1000:
		return nil, fmt.Errorf("oom_score_adj %d must be from 0 to 1000", t.oomScoreAdj)
	case len(t.groupsV1) > 0 && t.groupV2 != "":
		return nil, errors.New("only one of cgroup_v1_override and cgroup_v2_override may be set")
	}
	return t, nil
}

// StartTask implements plugins.TaskRunner.
func (d *Driver) StartTask(ctx context.Context, c *plugins.TaskConfig) (*plugins.TaskHandle, *plugins.NetworkOverride, error) {
	handle, err := d.Start(ctx, c, func() (*tasks.Plan, error) {
		conf := d.settings()
		switch {
		case len(c.Mounts) > 0:
			return nil, errors.New("the raw_exec driver cannot mount volumes: its tasks share the machine's file system")
		case !conf.enabled:
			return nil, errors.New("the raw_exec driver is disabled on this node")
		}
		t, err := parseTask(c.Msgpack)
		if err != nil {
			return nil, err
		}
		return d.plan(conf, c, t)
	})
	return handle, nil, err
}

// plan resolves the task's user, command and cgroups, and builds the shim's configuration.
func (d *Driver) plan(conf config, c *plugins.TaskConfig, t *taskConfig) (*tasks.Plan, error) {
	user, err := resolveUser(conf, c.User)
	if err != nil {
		return nil, err
	}
	dir := tasks.TaskDir(c)
	env := tasks.Env(c, append(slices.Clone(conf.deniedEnvVars), t.deniedEnvVars...)...)
	path, err := findCommand(t.command, dir, env)
	if err != nil {
		return nil, err
	}
	p := d.NewPlan(c, conf.noCgroups || t.groupV2 != "" || t.groupsV1["freezer"] != "")
	if r := c.Resources; r != nil && r.Linux != nil && t.groupsV1["cpuset"] == "" {
		p.Scope.LimitCores(r.Linux.CpusetCPUs)
	}
	processes, _ := tasks.ProcessLimit(d.Tree(), conf.pidsLimit, 0)
	p.Scope.LimitProcesses(processes)
	s := p.Shim
	s.Path = path
	s.Args = append([]string{t.command}, t.args...)
	s.Env = env
	s.WorkDir = cmp.Or(t.workDir, dir)
	if s.Join, err = d.join(p.Scope, t); err != nil {
		return nil, err
	}
	if user != nil {
		s.Credential = &user.Credential
		s.Env = user.LoginEnv(env)
	}
	if n := c.NetworkIsolation; n != nil {
		s.Network = n.Path
	}
	p.SetOOMScore(t.oomScoreAdj, c.Resources, 0)
	return p, nil
}

// join lists the cgroups that the task enters: those that the job names, or else the task's own. The cpuset that the agent
// names for third-party drivers is not among them: it limits nothing, and another agent on the machine removes it when it is empty.
func (d *Driver) join(scope *cgroup.Scope, t *taskConfig) ([]string, error) {
	if t.groupV2 != "" {
		if d.Tree().Version() != cgroup.V2 {
			return nil, errors.New("cgroup_v2_override needs a machine with cgroup v2")
		}
		return []string{d.Tree().Resolve("", t.groupV2)}, nil
	}
	if len(t.groupsV1) > 0 && d.Tree().Version() != cgroup.V1 {
		return nil, errors.New("cgroup_v1_override needs a machine with cgroup v1")
	}
	files := scope.JoinFiles()
	for controller, path := range t.groupsV1 {
		files = slices.DeleteFunc(files, func(f string) bool { return d.Tree().Controller(f) == controller })
		files = append(files, d.Tree().Resolve(controller, path))
	}
	slices.Sort(files)
	return files, nil
}

// resolveUser looks up the task's user and checks it against the denied IDs. It returns nil if the task runs as
// the agent's own user.
func resolveUser(conf config, name string) (*tasks.User, error) {
	check := name
	if check == "" {
		check = fmt.Sprint(os.Geteuid())
		if len(conf.deniedUIDs) == 0 && len(conf.deniedGIDs) == 0 {
			return nil, nil
		}
	}
	u, err := tasks.LookupUser(check)
	if err != nil {
		return nil, err
	}
	if err := tasks.CheckUser(u, conf.deniedUIDs, conf.deniedGIDs); err != nil {
		return nil, err
	}
	if err := u.MayBecome(); err != nil {
		return nil, err
	}
	if name == "" || os.Geteuid() != 0 {
		return nil, nil
	}
	return u, nil
}

// findCommand returns the absolute path of a command: as it is, below the task's
// directories, or in the task's PATH (or the agent's if it has none).
func findCommand(command, taskDir string, env []string) (string, error) {
	if filepath.IsAbs(command) {
		return command, check(command)
	}
	places := []string{filepath.Join(taskDir, "local"), taskDir}
	for _, dir := range places {
		if p := filepath.Join(dir, command); check(p) == nil {
			return p, nil
		}
	}
	if strings.ContainsRune(command, '/') {
		return "", fmt.Errorf("%s: no %s below %s", errtext.CommandNotFound, command, strings.Join(places, " or "))
	}
	search, set := tasks.Getenv(env, "PATH")
	if !set {
		search = os.Getenv("PATH")
	}
	var denied error
	for _, dir := range filepath.SplitList(search) {
		p := filepath.Join(dir, command)
		if !filepath.IsAbs(p) {
			continue
		}
		err := check(p)
		if err == nil {
			return p, nil
		}
		if _, missing := err.(notFound); !missing {
			denied = err
		}
	}
	if denied != nil {
		return "", denied
	}
	return "", fmt.Errorf("%s: %s is neither in the task's directory nor in PATH (%s)", errtext.CommandNotFound, command, search)
}

// notFound is the error for a command that does not exist. Its value is the path.
type notFound string

func (p notFound) Error() string {
	return fmt.Sprintf("%s: %s does not exist", errtext.CommandNotFound, string(p))
}

// check returns an error that explains why the file at path cannot be executed, or nil if it can.
func check(path string) error {
	info, err := os.Stat(path)
	switch {
	case errors.Is(err, os.ErrNotExist):
		return notFound(path)
	case err != nil:
		return fmt.Errorf("cannot look at the command: %w", err)
	case info.IsDir():
		return fmt.Errorf("%s is a directory and not a program", path)
	case info.Mode()&0o111 == 0:
		return fmt.Errorf("permission denied: %s is not executable (its mode is %v)", path, info.Mode().Perm())
	}
	return nil
}

// CheckTask validates a task's encoded config block. It reports only errors that do not depend on the node.
func CheckTask(msgpack []byte) error {
	_, err := parseTask(msgpack)
	return err
}

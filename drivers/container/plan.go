package container

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/opencontainers/runc/libcontainer/configs"
	"github.com/opencontainers/runtime-spec/specs-go"

	"github.com/steppe-project/steppe/drivers/container/image"
	"github.com/steppe-project/steppe/drivers/entry"
	"github.com/steppe-project/steppe/drivers/oci"
	"github.com/steppe-project/steppe/drivers/shim/session"
	"github.com/steppe-project/steppe/drivers/shim/settings"
	"github.com/steppe-project/steppe/drivers/shim/tasks"
	"github.com/steppe-project/steppe/internal/cnb"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
	"github.com/steppe-project/steppe/plugins"
)

const (
	// defaultPath is the PATH for images that do not set one.
	defaultPath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
	// defaultSignal is the stop signal for images that do not set one.
	defaultSignal = "SIGTERM"
)

// planner turns a task's configuration and its image into a container.
type planner struct {
	conf     config
	appArmor *appArmor
	c        *plugins.TaskConfig
	t        *taskConfig
	image    *image.Image
	plan     *tasks.Plan
	// groupShm is the /dev/shm that the task shares with its group, if it does.
	groupShm string
	spec     *entry.Spec
	// own are the mounts that the driver itself gives the task.
	own []*configs.Mount
}

// StartTask implements plugins.TaskRunner. The image must already have been pulled.
func (d *Driver) StartTask(ctx context.Context, c *plugins.TaskConfig) (*plugins.TaskHandle, *plugins.NetworkOverride, error) {
	used := false
	handle, err := d.Start(ctx, c, func() (*tasks.Plan, error) {
		if err := oci.Usable(d.name, d.Tree()); err != nil {
			return nil, err
		}
		conf, images, err := d.settings()
		if err != nil {
			return nil, err
		}
		t, err := parseTask(c.Msgpack)
		if err != nil {
			return nil, err
		}
		if _, inPod := footprint.Handler(Name, map[string]any{"runtime": t.runtime}); inPod {
			return nil, fmt.Errorf(`runtime %q is not supported on this node: its agent needs plugin "cri" { config { socket = "..." } }`, t.runtime)
		}
		p := &planner{conf: conf, appArmor: d.appArmor, c: c, t: t, plan: d.NewPlan(c, false)}
		if t.builder {
			return p.plan, p.planBuilder(d)
		}
		if t.deployer {
			return p.plan, p.planDeployer(d)
		}
		if t.pause {
			return p.plan, p.planOwn(d, entry.PauseArg)
		}
		if p.image, err = images.Find(cmp.Or(c.ImageDigest, t.image)); err != nil {
			return nil, err
		}
		if err := p.make(d); err != nil {
			return nil, err
		}
		used = true
		return p.plan, images.Use(p.image.Digest, c.ID)
	})
	if err != nil && used {
		_, images, _ := d.settings()
		err = errors.Join(err, images.Release(c.ID))
	}
	return handle, nil, err
}

// release marks the image as no longer used by a task that has ended.
func (d *Driver) release(t *tasks.Task) error {
	_, images, err := d.settings()
	if err != nil {
		return err
	}
	if isBuilder(t) {
		return releaseBases(images, t.Config.ID)
	}
	return images.Release(t.Config.ID)
}

// make builds the container's configuration, as far as that is possible before the image is mounted.
func (p *planner) make(d *Driver) error {
	args, err := p.args()
	if err == nil && p.t.envSource {
		args, err = p.underEnvSource(args)
	}
	if err != nil {
		return err
	}
	if err := p.permit(); err != nil {
		return err
	}
	cfg := &configs.Config{
		Version: specs.Version, Namespaces: p.namespaces(), Readonlyfs: p.t.readOnly, Mounts: p.own,
		NoNewPrivileges: p.t.noNewPrivs || !oci.Filtered && !p.t.privileged, Sysctl: p.t.sysctl,
	}
	if len(p.t.labels) > 0 && tasks.Secrets(tasks.TaskDir(p.c)) == tasks.NestedSecrets {
		p.t.labels = nil // labels may contain secrets, and would only end up in libcontainer's state on disk
	}
	for _, k := range seq.SortedKeys(p.t.labels) {
		cfg.Labels = append(cfg.Labels, k+"="+p.t.labels[k])
	}
	p.spec = &entry.Spec{
		Config: cfg, Args: args, Env: p.env(), Cwd: filepath.Join("/", cmp.Or(p.t.workDir, p.image.Config.WorkingDir)),
		OpenStdin: p.t.interactive, Terminal: p.t.tty,
		Image: &entry.Image{
			Layers: p.image.Layers, Unrecorded: seq.SortedKeys(p.c.Env), Dir: filepath.Join(p.plan.State.Dir, "fs"),
			User: cmp.Or(p.c.User, p.image.Config.User), Groups: p.t.groups, NonRoot: p.t.nonRoot, Marked: true,
			Volumes: map[string]string{}, Anonymous: map[string]entry.Anonymous{},
		},
	}
	p.spec.Args = cnb.Launched(p.spec.Env, args)
	oci.Network(cfg, p.network())
	for _, step := range []func() error{
		p.keepLayer, p.setPrivileges, p.setAppArmor, p.files, p.terminationLog, p.joinGroupIPC, p.joinProcesses,
		p.mount, p.fsGroup, p.ulimits, p.mapUsers,
	} {
		if err := step(); err != nil {
			return err
		}
	}
	if err := p.limit(d); err != nil {
		return err
	}
	edits, err := oci.ReadEdits(p.c)
	if err != nil {
		return err
	}
	edits.Apply(p.spec)
	p.plan.Warnings = append(p.plan.Warnings, p.t.warnings...)
	p.plan.State.StopSignal = cmp.Or(p.image.Config.StopSignal, defaultSignal)
	p.plan.Shim.Init = p.t.init && !p.t.hostPID && p.t.pidTask == ""
	p.plan.Shim.Input = p.t.interactive
	if p.t.noLogs || p.conf.noLogs {
		p.plan.Shim.Logs = nil
		p.plan.Shim.Stdout = ""
		p.plan.Shim.Stderr = ""
	}
	return oci.Launch(p.plan, p.spec)
}

// args combines entrypoint, command and arguments by Docker's rules.
func (p *planner) args() ([]string, error) {
	entrypoint, command := p.image.Config.Entrypoint, p.image.Config.Cmd
	if len(p.t.entrypoint) > 0 {
		entrypoint = p.t.entrypoint
		if p.t.labels[footprint.KeepsEntrypoint] == "true" {
			entrypoint = slices.Concat(entrypoint, []string{"--"}, p.image.Config.Entrypoint)
		}
	}
	if slices.Equal(entrypoint, []string{""}) { // in Docker, [""] clears the entrypoint
		entrypoint = nil
	} else if len(p.t.entrypoint) > 0 {
		command = nil
	}
	if p.t.command != "" || len(p.t.args) > 0 {
		command = slices.Clone(p.t.args)
		if p.t.command != "" {
			command = append([]string{p.t.command}, p.t.args...)
		}
	}
	if own := p.image.Config.Cmd; p.t.keepsArgs && len(own) > 0 && len(p.t.args) > 0 {
		command = withOptions(own, command[0], command[1:])
	}
	all := slices.Concat(entrypoint, command)
	if len(all) == 0 || all[0] == "" {
		return nil, fmt.Errorf("the image %s says no program to run: set command", p.t.image)
	}
	return all, nil
}

// env merges the image's environment with the task's, which takes precedence.
func (p *planner) env() []string {
	own := tasks.Env(p.c)
	var env []string
	for _, kv := range p.image.Config.Env {
		name, _, assigns := strings.Cut(kv, "=") // Docker treats a name without "=" as unset
		if _, set := tasks.Getenv(own, name); !set && assigns && name != "" {
			env = append(env, kv)
		}
	}
	env = append(env, own...)
	if _, set := tasks.Getenv(env, "PATH"); !set {
		env = append(env, "PATH="+defaultPath)
	}
	if p.t.tty {
		return session.TerminalEnv(env)
	}
	return env
}

func (p *planner) namespaces() configs.Namespaces {
	ns := configs.Namespaces{{Type: configs.NEWNS}}
	for _, n := range []struct {
		typ  configs.NamespaceType
		host bool
	}{{configs.NEWPID, p.t.hostPID}, {configs.NEWIPC, p.t.hostIPC}, {configs.NEWUTS, p.t.hostUTS}, {configs.NEWCGROUP, p.t.hostCgroups}} {
		if !n.host && configs.IsNamespaceSupported(n.typ) {
			ns = append(ns, configs.Namespace{Type: n.typ})
		}
	}
	return ns
}

// network returns the task's network isolation: the network that the agent created, or mode none if the job asks
// for that. It returns nil for the host network.
func (p *planner) network() *plugins.NetworkIsolation {
	n := p.c.NetworkIsolation
	switch {
	case n != nil && (n.Path != "" || n.Mode == plugins.NetNone):
		return n
	case p.t.networkMode == "none":
		return &plugins.NetworkIsolation{Mode: plugins.NetNone}
	}
	return nil
}

// setPrivileges sets the task's capabilities, masked paths and seccomp filter.
func (p *planner) setPrivileges() error {
	cfg := p.spec.Config
	caps := oci.Caps{Default: defaultCaps, Allow: p.conf.allowCaps, Add: p.t.capAdd, Drop: p.t.capDrop}
	if p.t.privileged {
		caps.Default = nil
		caps.Allow = []string{oci.AllCaps}
		caps.Add = []string{oci.AllCaps}
	}
	granted, err := caps.Grant()
	if err != nil {
		return err
	}
	cfg.Capabilities = granted.For(true) // assume root; the launcher adjusts this once it has resolved the user
	if p.t.privileged {
		return nil
	}
	if !p.t.unmasked {
		cfg.MaskPaths, cfg.ReadonlyPaths = oci.MaskedPaths(), oci.ReadOnlyPaths
	}
	if p.t.unfiltered {
		return nil
	}
	if p.t.seccomp != "" {
		cfg.Seccomp, err = oci.LoadFilter(p.t.seccomp, granted.Bound)
	} else {
		cfg.Seccomp, err = oci.Filter(granted.Bound)
	}
	if err != nil {
		return fmt.Errorf("system call filter: %w", err)
	}
	return nil
}

// setAppArmor sets the task's AppArmor profile.
func (p *planner) setAppArmor() error {
	profile, warning, err := p.appArmor.profileFor(p.t)
	if warning != "" {
		p.warn("%s", warning)
	}
	p.spec.Config.AppArmorProfile = profile
	return err
}

// warn adds a warning, which is reported as a task event at the start.
func (p *planner) warn(format string, args ...any) {
	p.plan.Warnings = append(p.plan.Warnings, fmt.Sprintf(format, args...))
}

// prepareExec prepares a command to execute in the task's container.
func (d *Driver) prepareExec(task *tasks.Task, v *tasks.ExecRequest) (session.Command, error) {
	if isBuilder(task) {
		return nil, errors.New("a build cannot be entered: add a RUN to its Dockerfile, or build a stage with -target and run that")
	}
	if settings.Values(task.Config.Msgpack)["deployer"] == true {
		return nil, errors.New("the task that deploys a commit cannot be entered, because it has the repository's key: see steppe git logs")
	}
	if settings.Values(task.Config.Msgpack)["pause"] == true {
		return nil, errors.New("this task only holds a process namespace, and has no programs: name another task")
	}
	spec := &entry.Spec{Root: task.State.Dir, Args: v.Command}
	if err := spec.Recall(); err != nil {
		return nil, err
	}
	spec.Env, spec.Cwd = append(spec.Env, tasks.Env(v.Config)...), cmp.Or(v.WorkDir, spec.Cwd)
	spec.Args = cnb.Launched(spec.Env, v.Command)
	if !slices.Equal(spec.Args, v.Command) && v.WorkDir != "" { // the launcher changes to this directory
		spec.Env = append(spec.Env, "CNB_APP_DIR="+v.WorkDir)
	}
	return oci.Inside(task, spec, v.User)
}

// withOptions adds the options of a program to an image's CMD. The image's own options come last, so that they win. A CMD that
// is something else, such as a script that starts the program, stays, and gets the options as its arguments.
func withOptions(cmd []string, program string, options []string) []string {
	switch {
	case path.Base(cmd[0]) == program:
		return slices.Concat(cmd[:1], options, cmd[1:])
	case strings.HasPrefix(cmd[0], "-"): // the entrypoint knows the program
		return slices.Concat(options, cmd)
	}
	return slices.Concat(cmd, options)
}

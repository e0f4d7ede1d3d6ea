package exec

import (
	"fmt"
	"path/filepath"
	"slices"

	"github.com/opencontainers/runc/libcontainer/configs"
	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/entry"
	"github.com/steppe-project/steppe/drivers/oci"
	"github.com/steppe-project/steppe/drivers/shim/cgroup"
	"github.com/steppe-project/steppe/drivers/shim/tasks"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/plugins"
)

// planner turns a task's configuration into a container.
type planner struct {
	conf  config
	c     *plugins.TaskConfig
	t     *taskConfig
	tree  *cgroup.Tree
	scope *cgroup.Scope
	dir   string // control directory

	files    map[string][]byte // files to write into dir
	warnings []string
}

// spec builds the container's specification for the launcher.
func (p *planner) spec() (*entry.Spec, error) {
	user, err := resolveUser(p.conf, p.c.User)
	if err != nil {
		return nil, err
	}
	taskDir, err := filepath.EvalSymlinks(tasks.TaskDir(p.c))
	if err != nil {
		return nil, fmt.Errorf("the task's directory: %w", err)
	}
	caps, err := oci.Caps{Default: oci.DefaultCaps, Allow: p.conf.allowCaps, Add: p.t.capAdd, Drop: p.t.capDrop}.Grant()
	if err != nil {
		return nil, err
	}
	filter, err := oci.Filter(caps.Bound)
	if err != nil {
		return nil, fmt.Errorf("system call filter: %w", err)
	}
	cfg := &configs.Config{
		Rootfs: taskDir, NoPivotRoot: p.conf.noPivotRoot, NoNewPrivileges: true, NoNewKeyring: false,
		Capabilities: caps.For(user.UID == 0), Seccomp: filter, Namespaces: p.namespaces(), Version: specs.Version,
		MaskPaths: append(slices.Clone(oci.MaskedPaths()), privateDir), ReadonlyPaths: oci.ReadOnlyPaths,
	}
	if p.conf.chroot == nil {
		cfg.MaskPaths = append(cfg.MaskPaths, hiddenEtc...)
	}
	oci.Network(cfg, p.c.NetworkIsolation)
	if n := p.c.NetworkIsolation; n != nil {
		cfg.Hostname = n.Hostname
	}
	if err := p.mount(cfg); err != nil {
		return nil, err
	}
	inside := &view{root: taskDir, mounts: cfg.Mounts}
	command, err := findCommand(p.t.command, inside)
	if err != nil {
		return nil, err
	}
	if err := checkWorkDir(p.t.workDir, inside); err != nil {
		return nil, err
	}
	if err := p.limit(cfg); err != nil {
		return nil, err
	}
	last, err := p.joinLast(p.tree)
	if err != nil {
		return nil, err
	}
	env := tasks.Env(p.c)
	if _, set := tasks.Getenv(env, "PATH"); !set {
		env = append(env, "PATH="+defaultPath)
	}
	s := &entry.Spec{
		Config: cfg, Args: append([]string{command}, p.t.args...),
		Env: user.LoginEnv(env), Cwd: p.t.workDir, UID: int(user.UID), GID: int(user.GID), JoinLast: last,
	}
	for _, g := range user.Groups {
		s.Groups = append(s.Groups, int(g))
	}
	return s, p.addDevices(s, inside)
}

// limit sets devices and resources.
func (p *planner) limit(cfg *configs.Config) error {
	processes, capped := tasks.ProcessLimit(p.tree, p.conf.pidsLimit, p.t.pidsLimit)
	limits := oci.Limits{Tree: p.tree, Scope: p.scope, Resources: p.c.Resources, Devices: p.c.Devices, PIDs: processes}
	warnings, err := limits.Apply(cfg)
	p.warnings = slices.Concat(p.warnings, capped, warnings)
	return err
}

func (p *planner) namespaces() configs.Namespaces {
	ns := configs.Namespaces{{Type: configs.NEWNS}, {Type: configs.NEWUTS}}
	if p.t.pidMode == modePrivate {
		ns = append(ns, configs.Namespace{Type: configs.NEWPID})
	}
	if p.t.ipcMode == modePrivate {
		ns = append(ns, configs.Namespace{Type: configs.NEWIPC})
	}
	if configs.IsNamespaceSupported(configs.NEWCGROUP) {
		ns = append(ns, configs.Namespace{Type: configs.NEWCGROUP})
	}
	return ns
}

// mount sets the container's mounts, in mount order.
func (p *planner) mount(cfg *configs.Config) error {
	chroot, missing, err := chrootMounts(cfg.Rootfs, p.conf.chroot)
	if err != nil {
		return err
	}
	for _, m := range missing {
		p.warnings = append(p.warnings, "chroot_env names "+m+", which this machine does not have")
	}
	volumes, shared, err := oci.VolumeMounts(p.c.Mounts)
	if err != nil {
		return err
	}
	if shared {
		cfg.RootPropagation = unix.MS_SHARED | unix.MS_REC
	}
	kernel := oci.Kernel{SharedIPC: p.t.ipcMode == modeHost, Cgroups: p.scope.Version() == cgroup.V2}
	cfg.Mounts = append(chroot, kernel.Mounts()...)
	cfg.Mounts = append(cfg.Mounts, oci.Bind(filepath.Join(p.c.AllocDir, "alloc"), "/alloc", false))
	cfg.Mounts = append(cfg.Mounts, p.networkFiles()...)
	cfg.Mounts = append(cfg.Mounts, volumes...)
	return nil
}

// networkFiles plans the hosts and resolv.conf files that the task's network
// asks for, and the mounts that put them in place.
func (p *planner) networkFiles() []*configs.Mount {
	var mounts []*configs.Mount
	add := func(name, text string) {
		seq.Put(&p.files, name, []byte(text))
		mounts = append(mounts, oci.Bind(filepath.Join(p.dir, name), "/etc/"+name, true))
	}
	if n := p.c.NetworkIsolation; n != nil && n.Hostname != "" {
		add("hosts", oci.HostsFile(n.Hostname, n.Address))
	}
	if p.c.DNS != nil {
		add("resolv.conf", oci.ResolvFile(p.c.DNS))
	}
	return mounts
}

package exec

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/steppe-project/steppe/drivers/oci"
	"github.com/steppe-project/steppe/drivers/shim/cgroup"
	"github.com/steppe-project/steppe/drivers/shim/settings"
	"github.com/steppe-project/steppe/drivers/shim/tasks"
	"github.com/steppe-project/steppe/plugins"
)

// Name is the name of the driver in job files.
const Name = "exec"

// modePrivate and modeHost are the values of pid_mode and ipc_mode.
const (
	modePrivate = "private"
	modeHost    = "host"
)

// Driver implements plugins.Driver, SignalTasker, ExecTasker, EventSource and
// Lifecycle.
type Driver struct {
	*tasks.Set
	tasks.Execer
	mu     sync.Mutex
	config config
}

// config is the agent's plugin block.
type config struct {
	pidMode, ipcMode       string
	noPivotRoot            bool
	privileged, root       bool // allow_privileged, allow_root
	hostNetworkAdmin       bool // allow_host_network_admin
	pidsLimit              int64
	allowCaps              []string
	deniedUIDs, deniedGIDs tasks.IDRanges
	chroot                 map[string]string // nil = defaultChroot
}

// New returns the driver on this machine's control groups.
func New() *Driver {
	d := &Driver{
		Set:    tasks.NewSet(Name, cgroup.Detect(), nil),
		config: config{pidMode: modePrivate, ipcMode: modePrivate, allowCaps: oci.DefaultCaps},
	}
	d.Execer = tasks.Execer{Set: d.Set, Prepare: d.prepareExec}
	return d
}

// ConfigSchema implements plugins.Base.
func (d *Driver) ConfigSchema(context.Context) (*plugins.Spec, error) {
	return settings.Schema(map[string]*plugins.Spec{
		"no_pivot_root":    plugins.WithDefault(plugins.Attr("no_pivot_root", "bool", false), "false"),
		"default_pid_mode": plugins.WithDefault(plugins.Attr("default_pid_mode", "string", false), `"private"`),
		"default_ipc_mode": plugins.WithDefault(plugins.Attr("default_ipc_mode", "string", false), `"private"`),
	}, map[string]string{
		"allow_caps":               "list(string)",
		"allow_privileged":         "bool",
		"allow_root":               "bool",
		"allow_host_network_admin": "bool",
		"pids_limit":               "number",
		"denied_host_uids":         "string",
		"denied_host_gids":         "string",
		"chroot_env":               "map(string)",
	}), nil
}

// SetConfig implements plugins.Base.
func (d *Driver) SetConfig(_ context.Context, c *plugins.Config) error {
	b := settings.Parse(c.Msgpack)
	next := config{
		noPivotRoot: b.Bool("no_pivot_root"),
		pidMode:     cmp.Or(b.String("default_pid_mode"), modePrivate),
		ipcMode:     cmp.Or(b.String("default_ipc_mode"), modePrivate),
		allowCaps:   b.Strings("allow_caps"),
		chroot:      b.Map("chroot_env"),

		privileged:       b.Bool("allow_privileged"),
		root:             b.Bool("allow_root"),
		hostNetworkAdmin: b.Bool("allow_host_network_admin"),
		pidsLimit:        b.Int("pids_limit"),
	}
	var uidErr, gidErr, capErr error
	next.deniedUIDs, uidErr = tasks.ParseIDRanges(b.String("denied_host_uids"))
	next.deniedGIDs, gidErr = tasks.ParseIDRanges(b.String("denied_host_gids"))
	if next.allowCaps == nil {
		next.allowCaps = oci.DefaultCaps
	} else {
		next.allowCaps, capErr = oci.ParseCaps(next.allowCaps)
	}
	err := errors.Join(b.Err(), uidErr, gidErr, capErr,
		checkMode("default_pid_mode", next.pidMode), checkMode("default_ipc_mode", next.ipcMode), checkChroot(next.chroot))
	if err != nil {
		return err
	}
	d.SetTopology(c.Topology)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.config = next
	return nil
}

func checkMode(name, value string) error {
	if value != modePrivate && value != modeHost {
		return fmt.Errorf("%s must be %q or %q, not %q", name, modePrivate, modeHost, value)
	}
	return nil
}

func (d *Driver) settings() config {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.config
}

// TaskConfigSchema implements plugins.Driver.
func (d *Driver) TaskConfigSchema(context.Context) (*plugins.Spec, error) {
	return settings.Schema(map[string]*plugins.Spec{
		"command": plugins.Attr("command", "string", true),
	}, map[string]string{
		"args":               "list(string)",
		"work_dir":           "string",
		"pid_mode":           "string",
		"ipc_mode":           "string",
		"cap_add":            "list(string)",
		"cap_drop":           "list(string)",
		"pids_limit":         "number",
		"oom_score_adj":      "number",
		"cgroup_v1_override": "map(string)",
	}), nil
}

// Capabilities implements plugins.Driver.
func (d *Driver) Capabilities(context.Context) (*plugins.Capabilities, error) {
	return &plugins.Capabilities{
		SendSignals: true, Exec: true, ExecOverrides: true, FSIsolation: plugins.FSChroot, ContainerEdits: true,
		NetModes: []plugins.NetMode{plugins.NetHost, plugins.NetGroup, plugins.NetNone}, RotatesLogs: true,
	}, nil
}

// Fingerprint implements plugins.Fingerprinter. It sends a single report, because the result cannot change while
// the driver runs.
func (d *Driver) Fingerprint(ctx context.Context) (<-chan *plugins.Fingerprint, error) {
	out := make(chan *plugins.Fingerprint, 1)
	out <- d.fingerprint()
	context.AfterFunc(ctx, func() { close(out) })
	return out, nil
}

func (d *Driver) fingerprint() *plugins.Fingerprint {
	f := oci.Fingerprint(Name, d.Tree())
	tasks.Advertise(f, Name, d.settings().permissions())
	return f
}

// usable returns an error that explains why this machine cannot run containers, or nil if it can.
func (d *Driver) usable() error { return oci.Usable(Name, d.Tree()) }

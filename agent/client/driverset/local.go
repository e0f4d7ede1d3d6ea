package driverset

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/steppe-project/steppe/agent/client/csi"
	"github.com/steppe-project/steppe/agent/client/network"
	"github.com/steppe-project/steppe/agent/client/volume"
	"github.com/steppe-project/steppe/drivers/container"
	"github.com/steppe-project/steppe/drivers/cri"
	"github.com/steppe-project/steppe/drivers/device/cdi"
	"github.com/steppe-project/steppe/drivers/device/kubelet"
	"github.com/steppe-project/steppe/drivers/shim/cgroup"
	"github.com/steppe-project/steppe/plugins"
	"github.com/steppe-project/steppe/plugins/host"
	"github.com/steppe-project/steppe/plugins/proxy"
)

// Names of the drivers that are disabled by default.
const (
	rawExec    = "raw_exec"
	mockDriver = "mock_driver"
)

// inspectTimeout bounds the time to launch and identify the programs in the plugin directory.
const inspectTimeout = 30 * time.Second

// Block is the agent's configuration of one plugin.
type Block struct {
	Args   []string
	Config map[string]any
}

// Local is the configuration from which a node's drivers are discovered.
type Local struct {
	// Options are the client's driver options: driver.allowlist, driver.denylist, driver.raw_exec.enable, driver.mock.enable.
	Options map[string]string
	// Blocks are plugin blocks by name of the built-in driver or of the program.
	Blocks    map[string]Block
	PluginDir string
	// ImageDir is where the container driver keeps images, unless its plugin block sets another directory.
	ImageDir string
	// AllocDir holds the containers' writable layers. The container driver tests there whether it can mount them.
	AllocDir string
	// SocketDir holds the drivers' sockets, and backup reattach records in case Saved is lost.
	SocketDir string
	// Attached makes the driver processes exit together with the agent, even if it crashes.
	Attached bool
	Topology *plugins.Topology
	// MinPort and MaxPort are the node's dynamic ports.
	MinPort, MaxPort int
	// Saved holds the data last passed to Remember, by driver name.
	Saved map[string][]byte
	// Remember persists the data needed to reattach to a driver's process. Nil data deletes it.
	Remember func(name string, data []byte) error
	Logger   *slog.Logger
}

// Found holds the drivers and plugins that were discovered on a node.
type Found struct {
	Sources []Source
	// OnDemand names the built-in drivers, which run only while needed. Third-party drivers may have work to do without tasks,
	// so they always run.
	OnDemand []string
	// Aliases maps alternative driver names to the canonical name.
	Aliases map[string]string
	// Absent maps the names of disabled drivers to the reason.
	Absent map[string]string
	// Devices names the programs that are device plugins.
	Devices []string
	// Networks and Storage are the plugins of those kinds in the plugin directory, by name.
	Networks map[string]*network.Provider
	Storage  volume.External
	// Mounters are the plugins in Storage that can mount CSI volumes.
	Mounters map[string]csi.Direct
}

// BuiltIn reports whether a task's driver of this name is Steppe's own.
func (f *Found) BuiltIn(name string) bool {
	return slices.Contains(f.OnDemand, cmp.Or(f.Aliases[name], name))
}

// Find discovers the built-in drivers, and the programs in the plugin directory that have a plugin block. A
// program overrides a built-in driver of the same name.
func (l *Local) Find(ctx context.Context) (*Found, error) {
	found := &Found{Aliases: map[string]string{}, Absent: map[string]string{}}
	found.Networks = map[string]*network.Provider{}
	found.Storage = volume.External{}
	found.Mounters = map[string]csi.Direct{}
	absent := found.Absent
	byName := map[string]Source{}
	var err error
	for name := range builtin {
		if why := l.disabledReason(name); why != "" {
			absent[name] = why
			continue
		}
		config := host.SupervisorConfig{
			Options: host.Options{Name: name, Path: host.Self, Args: []string{mainArg, name}},
			Config:  l.config(name), Build: buildOf(host.Self, l.config(name)),
		}
		if name == container.Name && l.hasPods() {
			config.Options.Args = []string{mainArg, cri.Name}
		}
		if byName[name], err = l.source(name, config); err != nil {
			return nil, err
		}
	}
	external, err := l.external(ctx, found)
	if err != nil {
		return nil, err
	}
	for name, config := range external {
		if why := l.excludedByLists(name); why != "" {
			absent[name] = why
			continue
		}
		if byName[name], err = l.source(name, config); err != nil {
			return nil, err
		}
		delete(absent, name)
	}
	for _, name := range container.Names {
		if why := l.excludedByLists(name); why != "" {
			absent[name] = why
		} else if byName[name] == nil && byName[container.Name] != nil {
			found.Aliases[name] = container.Name
		}
	}
	if _, replaced := external[container.Name]; l.hasPods() && !replaced && byName[container.Name] != nil {
		found.Aliases[cri.Name] = container.Name
	}
	for name := range byName {
		if _, replaced := external[name]; !replaced {
			found.OnDemand = append(found.OnDemand, name)
		}
	}
	found.Sources = slices.Collect(maps.Values(byName))
	return found, nil
}

// Settle ends the pods of a runtime that the agent has used and no longer has. Call it before any task is restored.
func (l *Local) Settle(ctx context.Context, found *Found) error {
	if found.Aliases[cri.Name] == "" {
		return cri.Leave(ctx, l.SocketDir)
	}
	return cri.Join(ctx, l.SocketDir, l.config(container.Name))
}

// hasPods reports whether the container driver is to be connected to another runtime.
func (l *Local) hasPods() bool {
	_, configured := l.Blocks[cri.Name]
	return configured && l.excludedByLists(cri.Name) == "" && !isProgram(l.PluginDir, cri.Name)
}

// networkName is the name under which the network plugin's reattach data is saved.
const networkName = "network/bridge"

// Network returns the built-in network plugin. Its state is kept in dir and, like the networks themselves, does not survive a reboot.
func (l *Local) Network(dir string, config map[string]any) (*network.Provider, error) {
	p, err := l.source(networkName, host.SupervisorConfig{
		Options: host.Options{Name: networkName, Path: host.Self, Args: []string{networkArg, dir}},
		Config:  config, Build: buildOf(host.Self, config), Overlap: true,
	})
	if err != nil {
		return nil, err
	}
	return network.NewProvider(p, l.Logger), nil
}

// Storage returns a function that starts the built-in storage plugin for one use, and stops it afterwards.
func (l *Local) Storage(dir string) func(context.Context, func(plugins.Storage) error) error {
	options := host.Options{Name: "storage/host", Path: host.Self, Args: []string{storageArg, dir}, Log: l.Logger, SocketDir: l.SocketDir}
	return func(ctx context.Context, use func(plugins.Storage) error) error {
		p, err := host.Launch(ctx, options)
		if err != nil {
			return err
		}
		return errors.Join(use(proxy.NewStorage(p.Conn())), p.Stop(ctx))
	}
}

// source returns a supervisor that keeps the plugin described by c running.
func (l *Local) source(name string, c host.SupervisorConfig) (*supervised, error) {
	c.Options.Log = l.Logger
	c.Options.Detach = !l.Attached
	c.Options.SocketDir = l.SocketDir
	if !l.Attached && os.Geteuid() == 0 {
		join, err := cgroup.Detect().Apart()
		if err != nil {
			l.Logger.Warn("plugins and tasks may end with the agent's service", "error", err)
		}
		c.Options.Join = join
	}
	c.MinPort = l.MinPort
	c.MaxPort = l.MaxPort
	c.Topology = l.Topology
	saved, remember, err := l.reattachStore(name)
	if err != nil {
		return nil, err
	}
	return newSupervised(name, c, saved, remember)
}

// reattachStore returns a driver's saved reattach data and a function that updates it. The data is kept in the
// client's state, and also next to the sockets in case that state is lost.
func (l *Local) reattachStore(name string) (saved []byte, remember func([]byte) error, err error) {
	dir := l.SocketDir
	if l.Attached { // no reattach file is needed: the driver exits with the agent
		dir = ""
	}
	beside, saved := recordOf(dir, name), l.Saved[name]
	if saved == nil {
		if saved, err = beside.read(); err != nil {
			return nil, nil, err
		}
		if saved != nil && json.Unmarshal(saved, new(host.Reattach)) != nil {
			l.Logger.Warn("the record of a driver's process is damaged, a new process is started", "driver", name)
			saved = nil
		}
	}
	return saved, func(data []byte) error { return errors.Join(beside.write(data), l.Remember(name, data)) }, nil
}

// disabledReason returns the reason why a built-in driver is disabled, or "" if it is enabled.
func (l *Local) disabledReason(name string) string {
	block, configured := l.Blocks[name]
	switch name {
	case container.Name: // enabled if the lists allow any of the container driver's names
		if l.hasPods() {
			return ""
		}
		why := ""
		for _, n := range container.Names {
			if why = l.excludedByLists(n); why == "" {
				return ""
			}
		}
		return why
	case rawExec:
		if !isOn(block.Config["enabled"]) && !l.option("driver.raw_exec.enable") {
			return `disabled: set enabled = true in its plugin block`
		}
	case mockDriver:
		if !configured && !l.option("driver.mock.enable") {
			return `disabled: it is for tests (option driver.mock.enable)`
		}
	}
	return l.excludedByLists(name)
}

// excludedByLists returns the reason why driver.allowlist or driver.denylist excludes a driver, or "".
func (l *Local) excludedByLists(name string) string {
	if allow := l.list("driver.allowlist"); len(allow) > 0 && !slices.Contains(allow, name) {
		return "not in driver.allowlist"
	}
	if slices.Contains(l.list("driver.denylist"), name) {
		return "in driver.denylist"
	}
	return ""
}

func (l *Local) list(option string) []string {
	return strings.FieldsFunc(l.Options[option], func(r rune) bool { return r == ',' || r == ' ' })
}

func (l *Local) option(name string) bool { return isOn(l.Options[name]) }

// isOn reports whether a setting is true. It accepts true, "true" and 1, because configurations use all three.
func isOn(v any) bool {
	on, err := strconv.ParseBool(fmt.Sprint(v))
	return err == nil && on
}

// ImageStore returns the directory in which the container driver keeps images.
func (l *Local) ImageStore() string {
	if dir, _ := l.config(container.Name)["data_dir"].(string); dir != "" {
		return dir
	}
	return l.ImageDir
}

// config returns a built-in driver's plugin configuration, with the agent's defaults and options merged in.
func (l *Local) config(name string) map[string]any {
	config := maps.Clone(l.Blocks[name].Config)
	if name == container.Name {
		config = map[string]any{"data_dir": l.ImageDir, "alloc_dir": l.AllocDir}
		for _, n := range slices.Backward(container.Names) {
			maps.Copy(config, l.Blocks[n].Config)
		}
		if l.hasPods() {
			config[cri.Name] = l.Blocks[cri.Name].Config
		}
	}
	if name == rawExec {
		if config == nil {
			config = map[string]any{}
		}
		config["enabled"] = true
	}
	return config
}

// external launches the configured programs of the plugin directory to identify them, and returns the drivers by
// name. It adds the plugins of other kinds to others.
func (l *Local) external(ctx context.Context, others *Found) (map[string]host.SupervisorConfig, error) {
	var names []string
	for name := range l.Blocks {
		own := builtin[name] != nil || slices.Contains(container.Names, name) || name == cdi.Name || name == kubelet.Name || name == cri.Name
		if !own || isProgram(l.PluginDir, name) {
			names = append(names, name)
		}
	}
	if l.PluginDir == "" || len(names) == 0 {
		for _, name := range names {
			l.Logger.Warn("plugin is configured and there is no plugin_dir", "plugin", name)
		}
		return nil, nil
	}
	found, warnings, err := host.Scan(l.PluginDir, names)
	for _, w := range warnings {
		l.Logger.Warn(w)
	}
	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()
	var wg sync.WaitGroup
	var mu sync.Mutex
	out := map[string]host.SupervisorConfig{}
	for _, c := range found {
		wg.Go(func() {
			config := host.SupervisorConfig{
				Options: host.Options{Name: c.Name, Path: c.Path, Args: l.Blocks[c.Name].Args, Log: l.Logger, SocketDir: l.SocketDir},
				Config:  l.Blocks[c.Name].Config, Build: buildOf(c.Path, l.Blocks[c.Name].Config),
			}
			d, can, err := inspect(ctx, config)
			mu.Lock()
			defer mu.Unlock()
			switch {
			case err != nil:
			case d.Info.Type == plugins.TypeDevice:
				others.Devices = append(others.Devices, c.Name)
			case d.Info.Type == plugins.TypeNetwork:
				err = l.addNetwork(others, d.Info.Name, config)
			case d.Info.Type == plugins.TypeStorage:
				err = addStorage(others, d.Info.Name, config, can)
			default:
				out[d.Info.Name] = config
			}
			if err != nil {
				l.Logger.Error("plugin cannot be used", "plugin", c.Name, "error", err)
			}
		})
	}
	wg.Wait()
	return out, err
}

// isProgram reports whether the plugin folder has a program of that name.
func isProgram(dir, name string) bool {
	info, err := os.Stat(filepath.Join(dir, name))
	return dir != "" && err == nil && info.Mode().IsRegular()
}

// buildOf returns an identifier that changes whenever a plugin's binary or configuration does.
func buildOf(path string, config map[string]any) string {
	identity := path
	if info, err := os.Stat(path); err == nil {
		identity = fmt.Sprint(info.Size(), info.ModTime().UnixNano())
		if st, ok := info.Sys().(*syscall.Stat_t); ok {
			identity += fmt.Sprint("-", st.Dev, "-", st.Ino)
		}
	}
	data, err := json.Marshal(config)
	if err != nil {
		return identity // Launch reports the problem with the binary
	}
	return identity + " " + string(data)
}

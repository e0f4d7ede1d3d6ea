package network

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"

	"github.com/steppe-project/steppe/agent/client/attach"
	"github.com/steppe-project/steppe/drivers/network/cni"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/plugins"
)

// cniDir is the name of the subdirectory for CNI networks. There is one in the client's state directory, and one in Place.Dir.
const cniDir = "cni"

// NewCNI returns the provider of a client's CNI networks.
func NewCNI(stateDir string, p *Place, configDir string, path []string, log *slog.Logger) *cni.Provider {
	return cni.New(cni.Config{ConfigDir: configDir, Path: path, StateDir: filepath.Join(stateDir, cniDir),
		NamespaceDir: filepath.Join(p.Dir, cniDir), Logger: log})
}

// Named holds the providers of the networks that groups select by name. All CNI networks share the key "cni". A plugin's key is
// its network mode, "plugin/NAME".
type Named map[string]*Provider

// NewNamed combines the CNI provider with the plugins of plugin_dir, which are given by name.
func NewNamed(conflists plugins.Network, external map[string]*Provider, log *slog.Logger) Named {
	all := Named{model.NetworkCNI: NewProvider(inProcess{conflists}, log)}
	for name, p := range external {
		all[model.NetworkPlugin+"/"+name] = p
	}
	return all
}

// providerKey returns the key in Named for a mode, or "" for a mode of the bridge plugin.
func providerKey(mode string) string {
	kind, _ := model.SplitNetworkMode(mode)
	if kind == model.NetworkPlugin {
		return mode
	}
	return kind
}

// Attributes returns the node attributes that say which named networks work, and why the others do not.
func (all Named) Attributes() map[string]string {
	attrs := map[string]string{}
	for key, p := range all {
		state := p.fingerprint()
		switch {
		case key == model.NetworkCNI:
			for attr, value := range state.Attributes {
				if name, ok := strings.CutPrefix(attr, cni.AttrNetwork); ok {
					attrs[model.AttrNetworkMode+key+"/"+name] = "1"
				} else {
					attrs[model.AttrNetworkModeProblem+key+"/"+strings.TrimPrefix(attr, cni.AttrProblem)] = value.Text()
				}
			}
		case state.Health == plugins.Healthy:
			attrs[model.AttrNetworkMode+key] = "1"
			for attr, value := range state.Attributes {
				attrs["network."+strings.TrimPrefix(key, model.NetworkPlugin+"/")+"."+attr] = value.Text()
			}
		default:
			attrs[model.AttrNetworkModeProblem+key] = "its plugin is not healthy: " + state.Description
		}
	}
	return attrs
}

// AwaitReady returns when every provider has reported once, or when ctx ends.
func (all Named) AwaitReady(ctx context.Context) {
	for _, p := range all {
		select {
		case <-p.Ready():
		case <-ctx.Done():
		}
	}
}

// Idle returns the providers that have no network, so that their processes can end with the agent.
func (all Named) Idle(ctx context.Context) []*Provider {
	ctx, cancel := context.WithTimeout(ctx, idleTimeout)
	defer cancel()
	var idle []*Provider
	for _, p := range all {
		if ids, err := attachedTo(ctx, p.Get); err == nil && len(ids) == 0 {
			idle = append(idle, p)
		}
	}
	return idle
}

// inProcess is the Process of a provider that runs inside the agent.
type inProcess struct{ network plugins.Network }

// Run implements Process.
func (inProcess) Run(ctx context.Context) error {
	<-ctx.Done()
	return nil
}

// Network implements Process.
func (p inProcess) Network(context.Context) (plugins.Network, <-chan struct{}, error) {
	return p.network, nil, nil
}

// Failure implements Process.
func (inProcess) Failure() (<-chan struct{}, error) { return nil, nil }

// Stop implements Process.
func (inProcess) Stop(context.Context) error { return nil }

// getter waits for a network plugin to be running.
type getter = func(context.Context) (plugins.Network, error)

// pluginFor returns the plugin that makes an allocation's networks.
func (h *Attacher) pluginFor(ctx context.Context, a attach.Alloc) (plugins.Network, error) {
	mode := a.Group.NamedNetwork()
	if mode == "" {
		return h.plugin(ctx)
	}
	p := h.Named[providerKey(mode)]
	if p == nil {
		return nil, fmt.Errorf("this node has no plugin for the network %q any more", mode)
	}
	return p.Get(ctx)
}

// pluginsOf returns the plugins that may have a network of an allocation, so that a broken plugin does not block allocations
// that do not use it. It returns all plugins for an allocation that this run of the agent has not attached.
func (h *Attacher) pluginsOf(allocID string) []getter {
	used, known := h.providers.Load(allocID)
	out := []getter{h.plugin}
	for _, key := range seq.SortedKeys(h.Named) {
		if !known || used == key {
			out = append(out, h.Named[key].Get)
		}
	}
	return out
}

func attachedTo(ctx context.Context, get getter) ([]string, error) {
	plugin, err := get(ctx)
	if err != nil {
		return nil, err
	}
	return plugin.Attached(ctx)
}

// detachFrom removes the networks that one plugin has created for an allocation.
func detachFrom(ctx context.Context, get getter, allocID string) error {
	plugin, err := get(ctx)
	if err != nil {
		return err
	}
	ids, err := plugin.Attached(ctx)
	if err != nil {
		return err
	}
	errs := make([]error, len(ids))
	var wg sync.WaitGroup
	for i, id := range ids {
		if allocOf(id) == allocID {
			wg.Go(func() { errs[i] = plugin.Detach(ctx, id) })
		}
	}
	wg.Wait()
	return errors.Join(errs...)
}

// arguments returns the job's arguments for a named network, plus arguments that identify the network's owner.
func arguments(a attach.Alloc) map[string]string {
	args := map[string]string{}
	for name, value := range a.Group.NetworkArgs() {
		if a.Expand != nil {
			value = a.Expand("", value)
		}
		args[name] = value
	}
	separators := strings.NewReplacer(";", "_", "=", "_") // CNI arguments have no way to escape these characters
	for name, value := range map[string]string{
		"NOMAD_REGION": a.Job.Region, "NOMAD_NAMESPACE": a.Alloc.Namespace, "NOMAD_JOB_ID": a.Job.ID,
		"NOMAD_GROUP_NAME": a.Group.Name, "NOMAD_ALLOC_ID": a.Alloc.ID,
	} {
		args[name] = separators.Replace(value)
	}
	return args
}

package driverset

import (
	"context"
	"fmt"
	"time"

	"github.com/steppe-project/steppe/agent/client/csi"
	"github.com/steppe-project/steppe/agent/client/network"
	"github.com/steppe-project/steppe/agent/client/volume"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/plugins"
	"github.com/steppe-project/steppe/plugins/host"
	"github.com/steppe-project/steppe/plugins/proxy"
)

// storageTimeout bounds one use of a storage plugin of the plugin directory.
const storageTimeout = 2 * time.Minute

// addNetwork registers a network plugin from the plugin directory. Its process outlives the agent, as the bridge plugin's does.
func (l *Local) addNetwork(found *Found, name string, c host.SupervisorConfig) error {
	if !model.IsPluginName(name) {
		return fmt.Errorf("its name %q must have up to 128 letters, digits and _ . -", name)
	}
	p, err := l.source("network/plugin/"+name, c)
	if err != nil {
		return err
	}
	found.Networks[name] = network.NewProvider(p, l.Logger)
	return nil
}

// inspect asks a program in the plugin directory for its plugin type and, if it is a storage plugin, for its capabilities.
func inspect(ctx context.Context, c host.SupervisorConfig) (d *host.Description, can plugins.StorageCapabilities, err error) {
	err = host.Use(ctx, c.Options, c.Config, func(p *host.Process, found *host.Description) (err error) {
		d = found
		if d.Info.Type == plugins.TypeStorage {
			can, err = proxy.NewStorage(p.Conn()).Capabilities(ctx)
		}
		return err
	})
	return d, can, err
}

// addStorage registers a storage plugin from the plugin directory. Its process is started for each use, and stopped afterwards.
func addStorage(found *Found, name string, c host.SupervisorConfig, can plugins.StorageCapabilities) error {
	if !model.IsPluginName(name) || name == model.VolumePlugin || name == model.NFSPlugin {
		return fmt.Errorf("its name %q must have up to 128 letters, digits and _ . -, and differ from %q and %q", name, model.VolumePlugin, model.NFSPlugin)
	}
	if can.Mount {
		use := func(ctx context.Context, use func(context.Context, plugins.VolumeMounter) error) error {
			return host.Use(ctx, c.Options, c.Config, func(p *host.Process, _ *host.Description) error { return use(ctx, proxy.NewStorage(p.Conn())) })
		}
		found.Mounters[name] = csi.Direct{Use: use, Creates: true, Attaches: can.Attach}
	}
	found.Storage[name] = volume.Launcher(func(ctx context.Context, use func(context.Context, plugins.Storage) error) error {
		ctx, cancel := context.WithTimeout(ctx, storageTimeout)
		defer cancel()
		return host.Use(ctx, c.Options, c.Config, func(p *host.Process, _ *host.Description) error { return use(ctx, proxy.NewStorage(p.Conn())) })
	})
	return nil
}

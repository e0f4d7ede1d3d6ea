package csi

import (
	"context"

	"github.com/steppe-project/steppe/drivers/storage/csi"
	"github.com/steppe-project/steppe/model"
)

// mounter is a plugin's CSI node service, which mounts volumes.
type mounter interface {
	Stage(context.Context, *csi.Mount) error
	Publish(context.Context, *csi.Mount) error
	Unpublish(context.Context, *csi.Mount) error
	Unstage(context.Context, *csi.Mount) error
	Grow(ctx context.Context, m *csi.Mount, bytes int64) error
}

// controller is the subset of the CSI controller service that Direct plugins implement too.
type controller interface {
	Create(context.Context, *model.CSIVolume) (*model.CSIVolume, error)
	Validate(context.Context, *model.CSIVolume) error
	Delete(context.Context, *model.CSIVolume) error
	Attach(context.Context, *model.CSIVolume, *model.CSIAttachment) (map[string]string, error)
	Detach(context.Context, *model.CSIVolume, *model.CSIAttachment) error
}

// endpoint is the CSI node service of a healthy plugin.
type endpoint struct {
	mounter
	// base is the directory in which the plugin stages and publishes volumes, as seen from inside the plugin.
	base   string
	stages bool
}

// errNoPlugin means that the node has no such plugin, not even one that is starting.
var errNoPlugin = model.Errorf(model.CodeUnavailable, "the plugin does not run on this node: start its job")

func unhealthy(why string) error {
	return model.Errorf(model.CodeUnavailable, "the plugin is not healthy: %s", why)
}

// endpoint returns the node service of a plugin. A plugin task takes precedence over a Direct plugin of the same name.
func (m *Manager) endpoint(pluginID string) (*endpoint, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if p := m.best(pluginID, nodeService); p != nil {
		if !p.info.Healthy {
			return nil, unhealthy(p.info.HealthDescription)
		}
		return &endpoint{mounter: p.client, base: p.Base, stages: p.info.NodeInfo.RequiresNodeStageVolume}, nil
	}
	d, found := m.cfg.Direct[pluginID]
	if !found {
		return nil, errNoPlugin
	}
	return &endpoint{mounter: d, base: m.sharedDir(pluginID)}, nil
}

// controller returns the controller service of a plugin.
func (m *Manager) controller(pluginID string) (controller, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if p := m.best(pluginID, controllerService); p != nil {
		if !p.info.Healthy {
			return nil, unhealthy(p.info.HealthDescription)
		}
		return p.client, nil
	}
	if d, found := m.cfg.Direct[pluginID]; found {
		return d, nil
	}
	return nil, errNoPlugin
}

// pluginChange returns a channel that is closed when the state of any plugin changes.
func (m *Manager) pluginChange() <-chan struct{} {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.changed
}

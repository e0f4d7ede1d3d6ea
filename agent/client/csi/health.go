package csi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"time"

	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
)

// watcher probes one run of a plugin task.
type watcher struct {
	m      *Manager
	p      *plugin
	starts int
	kind   string
	// described is the plugin's answer to Describe; nil until it has answered, and after a failed probe.
	described *model.CSIInfo
}

// watcher returns a watcher of a task's current run, or nil if the task is not known.
func (m *Manager) watcher(name string) *watcher {
	m.mu.Lock()
	defer m.mu.Unlock()
	p := m.plugins[name]
	if p == nil {
		return nil
	}
	return &watcher{m: m, p: p, starts: p.starts, kind: p.Type}
}

// Watch probes a running plugin task until ctx ends. It returns an error if the plugin has been unhealthy for its
// health_timeout; the caller should then restart the task.
func (m *Manager) Watch(ctx context.Context, allocID string, t *model.Task) error {
	name := taskName(allocID, t.Name)
	w := m.watcher(name)
	if w == nil {
		return fmt.Errorf("the directory of CSI plugin %q, %s, was lost", t.CSIPluginConfig.ID, m.taskDir(name))
	}
	defer w.set(nil, notRunningDescription)
	timeout := withDefaults(t.CSIPluginConfig).HealthTimeout
	for {
		err := w.awaitHealth(ctx, timeout)
		if err != nil && ctx.Err() == nil {
			return fmt.Errorf("CSI plugin %q was not healthy within its health_timeout of %v: %w", t.CSIPluginConfig.ID, timeout, err)
		}
		if !wake.Sleep(ctx, min(probeInterval, timeout)) {
			return nil
		}
	}
}

// awaitHealth probes until the plugin is healthy. If it gives up, it returns the most informative error.
func (w *watcher) awaitHealth(ctx context.Context, timeout time.Duration) error {
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var last error
	err := retry.Policy{First: firstProbe, Max: slowestProbe, If: func(error) bool { return true }}.Do(limited, func() error {
		err := w.probe(limited)
		if last == nil || limited.Err() == nil {
			last = err
		}
		return err
	})
	if err != nil {
		return last
	}
	return nil
}

// probe checks the plugin's health once, and publishes the result.
func (w *watcher) probe(ctx context.Context) error {
	err := w.p.client.Probe(ctx)
	if err == nil && w.described == nil {
		w.described, err = w.p.client.Describe(ctx, w.kind)
	}
	switch {
	case err == nil:
		w.set(w.described, healthyDescription)
	case !errors.Is(ctx.Err(), context.Canceled):
		w.described = nil
		w.set(nil, err.Error())
	}
	return err
}

func (w *watcher) set(described *model.CSIInfo, description string) {
	w.m.mu.Lock()
	defer w.m.mu.Unlock()
	if w.p.starts == w.starts {
		w.m.setHealth(w.p, described, description)
	}
}

// setHealth updates a plugin's state. If described is set, the plugin is healthy. Otherwise it is unhealthy, and keeps its
// previous description. The caller holds mu.
func (m *Manager) setHealth(p *plugin, described *model.CSIInfo, description string) {
	next := *cmp.Or(described, p.info)
	next.PluginID = p.PluginID
	next.AllocID = p.AllocID
	next.Healthy = described != nil
	next.HealthDescription = description
	next.UpdateTime = p.info.UpdateTime
	if reflect.DeepEqual(&next, p.info) {
		return
	}
	next.UpdateTime = time.Now().UTC()
	p.info = &next
	m.publish()
}

// best returns the task that provides a service of a plugin, or nil. If there are two, as during an update, it prefers a
// healthy task, and then the newer one. The caller holds mu.
func (m *Manager) best(pluginID string, s service) (best *plugin) {
	for _, p := range m.plugins {
		switch {
		case p.PluginID != pluginID || !p.provides(s):
		case best == nil, p.info.Healthy && !best.info.Healthy:
			best = p
		case p.info.Healthy == best.info.Healthy && cmp.Or(p.Since.Compare(best.Since), strings.Compare(p.AllocID, best.AllocID)) > 0:
			best = p
		}
	}
	return best
}

// publish reports the state of all plugins, and wakes the goroutines that wait for a plugin. The caller holds mu.
func (m *Manager) publish() {
	close(m.changed)
	m.changed = make(chan struct{})
	if m.ctx.Err() == nil {
		m.cfg.Changed(m.infos(nodeService), m.infos(controllerService))
	}
}

func (m *Manager) infos(s service) (out map[string]*model.CSIInfo) {
	for _, each := range m.plugins {
		p := m.best(each.PluginID, s)
		if p == nil {
			continue
		}
		info := *p.info
		if s == nodeService {
			info.ControllerInfo = nil
		} else {
			info.NodeInfo = nil
		}
		if s == controllerService && info.Provider != "" && !info.RequiresControllerPlugin {
			continue // a plugin of type monolith that turns out to have no controller service
		}
		seq.Put(&out, p.PluginID, &info)
	}
	return out
}

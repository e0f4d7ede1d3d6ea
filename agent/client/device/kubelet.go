package device

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/steppe-project/steppe/drivers/device/kubelet"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/plugins"
)

// Kubernetes' device plugins usually run as tasks, so they come and go while the agent runs. Both times are multiples of Config.Patience.
const (
	// registerTimes is how long a plugin of the agent's last run has to register again. After a boot, its task must start first.
	registerTimes = 4
	// forgetTimes is how long the devices of a plugin that is gone stay listed, if no task has them.
	forgetTimes = 10
)

// isResource tells a Kubernetes plugin, which is named after its resource, from a program of the plugin directory.
func isResource(name string) bool { return strings.Contains(name, "/") }

// serveKubelet follows the plugins that register until ctx ends.
func (s *Set) serveKubelet(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	wg.Go(func() { s.forgetAbsent(ctx) })
	err := kubelet.Serve(ctx, s.cfg.KubeletDir, func(link *kubelet.Plugin) {
		following, stop := context.WithCancel(ctx)
		p := s.register(link, stop)
		wg.Go(func() {
			defer stop()
			p.followKubelet(following, link)
		})
	})
	if err != nil {
		s.cfg.Logger.Warn("Kubernetes' device plugins cannot register", "error", err)
		s.update(func() { s.kubeletProblem = "Kubernetes' device plugins cannot register: " + err.Error() })
	}
}

// register makes a registration the one of its resource. In an update of a plugin, the new one may come before the old one has gone.
func (s *Set) register(link *kubelet.Plugin, stop func()) (p *plugin) {
	s.cfg.Logger.Info("a device plugin has registered", "resource", link.Resource)
	s.update(func() {
		i, known := slices.BinarySearchFunc(s.plugins, link.Resource, func(p *plugin, name string) int { return strings.Compare(p.name, name) })
		if !known {
			s.plugins = slices.Insert(slices.Clone(s.plugins), i, &plugin{set: s, name: link.Resource})
		}
		p = s.plugins[i]
		if p.link != nil {
			p.stopLink()
		}
		p.link, p.stopLink = link, stop
	})
	return p
}

func (p *plugin) followKubelet(ctx context.Context, link *kubelet.Plugin) {
	watching, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)
	silent := time.AfterFunc(p.set.cfg.Patience, func() { giveUp(fmt.Errorf("it has listed no devices within %v", p.set.cfg.Patience)) })
	defer silent.Stop()
	p.following.Lock() // the registration before this one must not have the last word
	defer p.following.Unlock()
	err := link.Watch(watching, func(g *plugins.DeviceGroup) {
		silent.Stop()
		p.report(clean([]*plugins.DeviceGroup{g}))
	})
	if ctx.Err() != nil {
		return
	}
	if cause := context.Cause(watching); cause != nil {
		err = cause
	}
	p.fail(err)
	p.set.update(func() {
		if p.link == link {
			p.link, p.absentSince = nil, time.Now()
		}
	})
}

// forgetAbsent gives up on the plugins that do not register again.
func (s *Set) forgetAbsent(ctx context.Context) {
	for tick := time.Tick(s.cfg.Patience); ; {
		select {
		case <-tick:
		case <-ctx.Done():
			return
		}
		for _, p := range s.all() {
			s.mu.Lock()
			late := p.starting() && p.absentFor(registerTimes)
			forgotten := p.forgettable()
			s.mu.Unlock()
			if late {
				p.fail(errors.New("it has not registered since the agent started"))
			}
			if forgotten {
				s.update(func() { s.plugins = seq.Select(s.plugins, func(p *plugin) bool { return !p.forgettable() }) })
				s.save()
			}
		}
	}
}

// absentFor reports whether a Kubernetes plugin has had no registration for that many times the patience. The caller holds the Set's lock.
func (p *plugin) absentFor(times time.Duration) bool {
	return isResource(p.name) && p.link == nil && time.Since(p.absentSince) >= times*p.set.cfg.Patience
}

// forgettable is false while a task has one of the plugin's devices, which a CDI file could otherwise offer a second time.
func (p *plugin) forgettable() bool { return p.users == 0 && p.absentFor(forgetTimes) }

// allocate asks a Kubernetes plugin to prepare devices, and waits for one that is not there at the moment.
func (p *plugin) allocate(ctx context.Context, ids []string) (*plugins.Reservation, []string, error) {
	patience := time.After(registerTimes * p.set.cfg.Patience)
	for {
		p.set.mu.Lock()
		link, changed := p.link, p.set.changed
		works := link != nil && p.reported && p.failure == ""
		p.set.mu.Unlock()
		if works {
			call, cancel := context.WithTimeout(ctx, p.set.cfg.Patience)
			defer cancel()
			r, names, err := link.Allocate(call, ids)
			if err != nil {
				return nil, nil, fmt.Errorf("device plugin %s: %w", p.name, err)
			}
			return r, names, nil
		}
		select {
		case <-changed:
		case <-patience:
			return nil, nil, fmt.Errorf("device plugin %s does not run: see steppe node status", p.name)
		case <-ctx.Done():
			return nil, nil, ctx.Err()
		}
	}
}

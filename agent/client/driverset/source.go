package driverset

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/steppe-project/steppe/plugins"
	"github.com/steppe-project/steppe/plugins/host"
)

// supervised is a driver in a process of its own.
type supervised struct {
	name     string
	config   host.SupervisorConfig // its Saved field is not set here
	remember func([]byte) error

	// A Supervisor can run only once, so Stop replaces it.
	supervisor atomic.Pointer[host.Supervisor]

	mu    sync.Mutex
	saved *host.Reattach
}

// newSupervised returns a Source for a plugin process. remember persists the process's reattach data, or deletes
// it when given nil; saved is the data last persisted.
func newSupervised(name string, c host.SupervisorConfig, saved []byte, remember func([]byte) error) (*supervised, error) {
	s := &supervised{name: name, remember: remember}
	c.Save = s.save
	s.config = c
	if saved != nil {
		c.Saved = new(host.Reattach)
		if err := json.Unmarshal(saved, c.Saved); err != nil {
			return nil, fmt.Errorf("driver %s: how to find its process: %w", name, err)
		}
	}
	s.supervisor.Store(host.NewSupervisor(c))
	return s, nil
}

func (s *supervised) save(r *host.Reattach) error {
	s.mu.Lock()
	s.saved = r
	s.mu.Unlock()
	if r == nil {
		return s.remember(nil)
	}
	data, err := json.Marshal(r)
	if err != nil {
		return err
	}
	return s.remember(data)
}

// Name implements Source.
func (s *supervised) Name() string { return s.name }

// Run implements Source.
func (s *supervised) Run(ctx context.Context) error { return s.supervisor.Load().Run(ctx) }

// Network waits for the running process of a network plugin.
func (s *supervised) Network(ctx context.Context) (plugins.Network, <-chan struct{}, error) {
	i, err := s.supervisor.Load().Instance(ctx)
	if err != nil {
		return nil, nil, err
	}
	if i.Network == nil {
		return nil, nil, fmt.Errorf("plugin %s is not a network plugin", s.name)
	}
	return i.Network, i.Done(), nil
}

// Instance implements Source.
func (s *supervised) Instance(ctx context.Context) (plugins.Driver, <-chan struct{}, error) {
	i, err := s.supervisor.Load().Instance(ctx)
	if err != nil {
		return nil, nil, err
	}
	if i.Driver == nil {
		return nil, nil, fmt.Errorf("plugin %s is not a driver", s.name)
	}
	return i.Driver, i.Done(), nil
}

// Failure implements Source.
func (s *supervised) Failure() (<-chan struct{}, error) {
	supervisor := s.supervisor.Load()
	changed := supervisor.Changed()
	status := supervisor.Status()
	if status.Up {
		return changed, nil
	}
	return changed, status.Err
}

// Stop implements Source. It ends the process, which the supervisor leaves running when Run returns.
func (s *supervised) Stop(ctx context.Context) error {
	s.supervisor.Store(host.NewSupervisor(s.config))
	s.mu.Lock()
	saved := s.saved
	s.mu.Unlock()
	if saved == nil {
		return nil
	}
	p, err := host.Attach(ctx, s.config.Options, *saved)
	if errors.Is(err, host.ErrGone) {
		return s.save(nil)
	}
	if err != nil {
		return err
	}
	return errors.Join(p.Stop(ctx), s.save(nil))
}

//go:build linux

package host

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/plugins"
	"github.com/steppe-project/steppe/plugins/proxy"
)

// Timing of the supervisor.
const (
	// firstBackoff is the delay after the second crash in a row. The first restart is immediate, because tasks are
	// waiting for their driver.
	firstBackoff = 250 * time.Millisecond
	// maxBackoff bounds the wait before each further restart.
	maxBackoff = 30 * time.Second
	// stableTime is how long a process must run before the backoff is reset.
	stableTime = time.Minute
	// configureTimeout bounds the calls that make a process ready.
	configureTimeout = time.Minute
	// pingInterval and pingTimeout configure the watchdog. A process that does not answer a ping in time is
	// considered hung and is replaced.
	pingInterval = 30 * time.Second
	pingTimeout  = time.Minute
)

// SupervisorConfig says which plugin to keep running.
type SupervisorConfig struct {
	Options Options
	// Config is the agent's config block for the plugin.
	Config map[string]any
	// MinPort, MaxPort and Topology are passed to the plugin in SetConfig.
	MinPort, MaxPort int
	Topology         *plugins.Topology
	// Build identifies the version of the plugin's program. If the process left by an earlier agent run has a different Build,
	// it is stopped and replaced.
	Build string
	// Overlap starts and configures the new build's process while the old one is still shutting down. It is for plugins that
	// hand their work over to their successor.
	Overlap bool
	// Saved identifies the plugin process that an earlier run of the agent left running, if any.
	Saved *Reattach
	// Save persists the data for reattaching to the process, or nil once there is no process. It is called before the process
	// is used. If Save fails, the process is stopped.
	Save func(*Reattach) error
}

// Instance is one run of a plugin's process, ready for use.
type Instance struct {
	*Process
	Info *plugins.Info
	// One of Driver, Device and Network is set, depending on the plugin's type.
	Driver  *proxy.Driver
	Device  *proxy.Device
	Network *proxy.Network
	// Generation counts the processes of this supervisor, from 1; Reattached says
	// that this one was found running.
	Generation int
	Reattached bool
}

// Status is the state of a supervisor.
type Status struct {
	// Up says that an Instance is ready.
	Up bool
	// Starts counts the process starts, including failed ones.
	Starts int
	// Err is the reason why the last process failed to start or ended. It is nil at first and while a process is
	// up.
	Err error
}

// Supervisor keeps one plugin's process running.
type Supervisor struct {
	config SupervisorConfig

	mu      sync.Mutex
	current *Instance
	status  Status
	changed chan struct{} // closed and replaced with every change
	stopped bool

	ending sync.WaitGroup // waits for an outdated plugin process to stop
}

// NewSupervisor returns a supervisor. Call Run to start the plugin.
func NewSupervisor(c SupervisorConfig) *Supervisor {
	if c.Save == nil {
		c.Save = func(*Reattach) error { return nil }
	}
	return &Supervisor{config: c, changed: make(chan struct{})}
}

// Status returns the current status.
func (s *Supervisor) Status() Status {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.status
}

// Changed returns a channel that is closed at the next change of Status. Call it before Status, so that no change
// is missed.
func (s *Supervisor) Changed() <-chan struct{} {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.changed
}

// Instance waits until a process is ready. If ctx or Run ends first, the error wraps plugins.ErrUnavailable. When
// an instance's Done channel closes, call Instance again for its replacement.
func (s *Supervisor) Instance(ctx context.Context) (*Instance, error) {
	for {
		s.mu.Lock()
		current := s.current
		changed := s.changed
		stopped := s.stopped
		cause := s.status.Err
		s.mu.Unlock()
		switch {
		case current != nil:
			return current, nil
		case stopped:
			return nil, fmt.Errorf("plugin %s: %w: it has been stopped", s.config.Options.Name, plugins.ErrUnavailable)
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, errors.Join(fmt.Errorf("plugin %s: %w: %w", s.config.Options.Name, plugins.ErrUnavailable, ctx.Err()), cause)
		}
	}
}

// update changes the status and wakes the waiters.
func (s *Supervisor) update(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
	close(s.changed)
	s.changed = make(chan struct{})
}

// Run keeps the process running until ctx ends. It then leaves a detached process running for the next agent, and
// stops any other. It returns only the error of that stop: a failing process is restarted indefinitely and
// reported in Status.
func (s *Supervisor) Run(ctx context.Context) error {
	defer s.ending.Wait()
	defer s.update(func() { s.stopped = true })
	log := s.config.Options.log()
	backoff := time.Duration(0)
	for {
		inst, err := s.up(ctx)
		began := time.Now()
		if err == nil {
			log.Info("plugin is ready", "pid", inst.PID(), "version", inst.Info.Version, "reattached", inst.Reattached)
			s.update(func() {
				s.current = inst
				s.status.Up = true
				s.status.Err = nil
			})
			err = s.watch(ctx, inst)
			s.update(func() {
				s.current = nil
				s.status.Up = false
				s.status.Err = err
			})
		} else {
			s.update(func() { s.status.Err = err })
		}
		if ctx.Err() != nil {
			return s.down(inst)
		}
		if time.Since(began) > stableTime {
			backoff = 0
		}
		log.Error("plugin is not running", "error", err, "again_in", backoff)
		select {
		case <-time.After(retry.Jitter(backoff)):
		case <-ctx.Done():
			return nil
		}
		backoff = retry.Double(backoff, firstBackoff, maxBackoff)
	}
}

// up returns a ready plugin process. It reuses the one from an earlier agent run if that is still running and has the current
// Build, and otherwise starts a new one.
func (s *Supervisor) up(ctx context.Context) (*Instance, error) {
	p, old := s.reattach(ctx)
	reattached := p != nil
	if p == nil {
		s.update(func() { s.status.Starts++ })
		var err error
		if !s.config.Overlap {
			s.retire(ctx, old)
		}
		p, err = Launch(ctx, s.config.Options)
		if s.config.Overlap {
			s.ending.Go(func() { s.retire(ctx, old) })
		}
		if err != nil {
			return nil, err
		}
		p.reattach.Build = s.config.Build
	}
	inst, err := s.configure(ctx, p)
	if err != nil {
		return nil, errors.Join(err, s.discard(ctx, p))
	}
	inst.Reattached = reattached
	return inst, nil
}

// discard stops a process that did not become ready. If the supervisor is shutting down, a detached process is
// left running, since it may have tasks.
func (s *Supervisor) discard(ctx context.Context, p *Process) error {
	if ctx.Err() != nil && s.config.Options.Detach {
		return p.Release()
	}
	return errors.Join(p.Stop(context.WithoutCancel(ctx)), s.config.Save(nil))
}

// reattach connects to the plugin process left by an earlier agent run, on the first call only. It returns the process as p if
// it has the current Build, and as old otherwise.
func (s *Supervisor) reattach(ctx context.Context) (p, old *Process) {
	saved := s.config.Saved
	s.config.Saved = nil
	if saved == nil {
		return nil, nil
	}
	p, err := Attach(ctx, s.config.Options, *saved)
	if err != nil {
		s.config.Options.log().Info("the plugin's earlier process is not there", "error", err)
		return nil, nil
	}
	if saved.Build == s.config.Build {
		return p, nil
	}
	return nil, p
}

// retire stops a plugin process with an outdated Build, if there is one.
func (s *Supervisor) retire(ctx context.Context, old *Process) {
	if old == nil {
		return
	}
	log := s.config.Options.log()
	log.Info("stopping the plugin's earlier process, which runs another build", "pid", old.PID())
	if err := old.Stop(ctx); err != nil && ctx.Err() == nil {
		log.Error("stopping the plugin's earlier process", "error", err)
	}
}

// configure sends a started plugin its configuration, so that it is ready for use.
func (s *Supervisor) configure(ctx context.Context, p *Process) (*Instance, error) {
	ctx, cancel := context.WithTimeout(ctx, configureTimeout)
	defer cancel()
	reattach := p.Reattach()
	if err := s.config.Save(&reattach); err != nil {
		return nil, fmt.Errorf("saving the plugin's process id: %w", err)
	}
	d, err := initialize(ctx, p, s.config.Config, plugins.Config{
		MinPort: s.config.MinPort, MaxPort: s.config.MaxPort, Topology: s.config.Topology,
	})
	if err != nil {
		return nil, fmt.Errorf("plugin %s: %w", s.config.Options.Name, err)
	}
	inst := &Instance{Process: p, Info: d.Info}
	s.mu.Lock()
	s.status.Starts = max(s.status.Starts, 1)
	inst.Generation = s.status.Starts
	s.mu.Unlock()
	switch d.Info.Type {
	case plugins.TypeDevice:
		inst.Device = proxy.NewDevice(p.Conn())
		return inst, nil
	case plugins.TypeNetwork:
		inst.Network = proxy.NewNetwork(p.Conn())
		return inst, nil
	}
	inst.Driver = proxy.NewDriver(p.Conn())
	if err := inst.Driver.Init(ctx); err != nil {
		return nil, fmt.Errorf("plugin %s: preparing it: %w", s.config.Options.Name, err)
	}
	return inst, nil
}

// watch blocks until the process exits or ctx ends, and returns the reason. It kills a process that hangs.
func (s *Supervisor) watch(ctx context.Context, inst *Instance) error {
	tick := time.NewTicker(pingInterval)
	defer tick.Stop()
	for {
		select {
		case <-inst.Done():
			err := fmt.Errorf("plugin %s: %w: process %d has ended", s.config.Options.Name, plugins.ErrUnavailable, inst.PID())
			r := inst.Reattach()
			removeSockets(r.Network, r.Addr, r.SocketDir)
			return errors.Join(err, inst.Release(), s.config.Save(nil))
		case <-ctx.Done():
			return ctx.Err()
		case <-tick.C:
			ping, cancel := context.WithTimeout(ctx, pingTimeout)
			err := inst.Ping(ping)
			cancel()
			if errors.Is(ping.Err(), context.DeadlineExceeded) && err != nil {
				s.config.Options.log().Error("plugin hangs and is killed", "pid", inst.PID(), "error", err)
				if err := inst.kill(ctx); err != nil {
					return fmt.Errorf("killing a hung plugin: %w", err)
				}
			}
		}
	}
}

// down ends supervision. It releases a detached process, and shuts down any other.
func (s *Supervisor) down(inst *Instance) error {
	if inst == nil {
		return nil
	}
	if s.config.Options.Detach {
		return inst.Release()
	}
	return errors.Join(inst.Shutdown(), s.config.Save(nil))
}

// Shutdown calls the driver's Shutdown, if the plugin is a driver, and then stops the process.
func (i *Instance) Shutdown() error {
	ctx, cancel := context.WithTimeout(context.Background(), stopGrace)
	defer cancel()
	var told error
	if i.Driver != nil {
		if told = i.Driver.Shutdown(ctx); errors.Is(told, plugins.ErrUnavailable) {
			told = nil // the process has already exited
		}
	}
	return errors.Join(told, i.Stop(context.Background()))
}

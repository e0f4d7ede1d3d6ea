package driverset

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
	"github.com/steppe-project/steppe/plugins"
	"github.com/steppe-project/steppe/plugins/host"
)

const (
	// retryMin and retryMax bound the backoff for reopening a driver's streams.
	retryMin = 100 * time.Millisecond
	retryMax = 30 * time.Second
	// renewal is how long a plugin's supervisor may need to notice that its process has ended.
	renewal = 2 * time.Millisecond
	// healthGrace is how long a driver may be down before it is reported unhealthy. A normal restart takes a
	// fraction of that.
	healthGrace = 5 * time.Second
	// setupTimeout bounds the initial calls to a new driver process.
	setupTimeout = 30 * time.Second
	// stopTimeout bounds the graceful end of one process.
	stopTimeout = 5 * time.Second
)

// ErrUnknown is the error of Get for a driver that this node does not have.
var ErrUnknown = errors.New("driver is not available on this node")

// Driver is a driver whose process runs.
type Driver struct {
	plugins.Driver
	Name   string
	Caps   *plugins.Capabilities
	Schema *host.Decoder // decodes task config blocks
	Gone   <-chan struct{}
}

// Source keeps the process of one driver running; it is a plugin supervisor, or
// a test's stand-in.
type Source interface {
	Name() string
	// Run keeps the process running until ctx ends.
	Run(ctx context.Context) error
	// Instance waits for a running, configured process. done closes when it has
	// died or cannot be reached any more.
	Instance(ctx context.Context) (d plugins.Driver, done <-chan struct{}, err error)
	// Failure returns the reason why no process is running, or nil if one is or none has been started yet. changed
	// is closed when that may have changed.
	Failure() (changed <-chan struct{}, err error)
	// Stop ends the process, after Run has returned. Tasks go on, and Run may be called again.
	Stop(ctx context.Context) error
}

// Config configures a Set.
type Config struct {
	Sources []Source
	// OnDemand names the drivers whose process runs only while it is needed.
	OnDemand []string
	// Aliases are further names of drivers.
	Aliases map[string]string
	// Absent are drivers that this node knows and does not offer, with the reason.
	Absent map[string]string
	// Changed is called after health or attributes of a driver changed, from any
	// goroutine.
	Changed func()
	// Event receives the task events that drivers emit.
	Event  func(*plugins.TaskEvent)
	Logger *slog.Logger
}

// Set keeps drivers running.
type Set struct {
	cfg   Config
	names []string
	slots map[string]*slot
	ready chan struct{} // closed once every driver has fingerprinted or failed
}

// New returns a Set. Run starts its drivers.
func New(cfg Config) *Set {
	s := &Set{cfg: cfg, slots: map[string]*slot{}, ready: make(chan struct{})}
	for _, source := range cfg.Sources {
		s.slots[source.Name()] = newSlot(s, source)
	}
	s.names = seq.SortedKeys(s.slots)
	return s
}

// Ready closes when every driver has reported once, or failed to start once.
func (s *Set) Ready() <-chan struct{} { return s.ready }

// Run launches all drivers and keeps them running until ctx ends. Their processes keep running after it returns; see Stop.
func (s *Set) Run(ctx context.Context) error {
	var all, first sync.WaitGroup
	errs := make([]error, len(s.names))
	for i, name := range s.names {
		sl := s.slots[name]
		first.Add(1)
		sl.reported = sync.OnceFunc(first.Done)
		run := sl.run
		// The driver of pods keeps running, to notice when their runtime comes and goes.
		if slices.Contains(s.cfg.OnDemand, name) && s.cfg.Aliases[footprint.CRI] != name {
			run = sl.runOnDemand
		}
		all.Go(func() { errs[i] = run(ctx) })
	}
	all.Go(func() {
		first.Wait()
		close(s.ready)
	})
	all.Wait()
	return errors.Join(errs...)
}

// Stop ends the driver processes when the agent shuts down deliberately. Call it after Run has returned.
func (s *Set) Stop(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, stopTimeout)
	defer cancel()
	var wg sync.WaitGroup
	errs := make([]error, len(s.names))
	for i, name := range s.names {
		wg.Go(func() { errs[i] = s.slots[name].source.Stop(ctx) })
	}
	wg.Wait()
	return errors.Join(errs...)
}

func (s *Set) slot(name string) *slot {
	if own, ok := s.cfg.Aliases[name]; ok {
		return s.slots[own]
	}
	return s.slots[name]
}

// Use starts a driver if it has been stopped, and keeps it running until ctx ends. It does not wait.
// A caller that needs the driver for longer than a minute calls it before Get.
func (s *Set) Use(ctx context.Context, name string) {
	if sl := s.slot(name); sl != nil {
		sl.use(ctx)
	}
}

// Get returns the named driver, and waits if it is starting. It fails at once for a driver that never came up.
func (s *Set) Get(ctx context.Context, name string) (*Driver, error) {
	sl := s.slot(name)
	if sl == nil {
		if why, known := s.cfg.Absent[name]; known {
			return nil, fmt.Errorf("%w: %q is %s", ErrUnknown, name, why)
		}
		return nil, fmt.Errorf("%w: %q (it has %v)", ErrUnknown, name, s.names)
	}
	sl.want(idleTime)
	return sl.get(ctx)
}

// Caps returns a driver's capabilities, or nil if this node does not have the driver.
func (s *Set) Caps(ctx context.Context, name string) (*plugins.Capabilities, error) {
	d, err := s.Get(ctx, name)
	if errors.Is(err, ErrUnknown) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return d.Caps, nil
}

// Infos returns each driver's health as it is reported to the servers, and the node attributes that the drivers
// contribute.
func (s *Set) Infos() (map[string]*model.DriverInfo, map[string]string) {
	infos := make(map[string]*model.DriverInfo, len(s.slots))
	attrs := map[string]string{}
	for name, why := range s.cfg.Absent {
		infos[name] = &model.DriverInfo{HealthDescription: why}
	}
	add := func(name string, sl *slot) {
		info := sl.info()
		infos[name] = info
		if info.Detected {
			maps.Copy(attrs, info.Attributes)
			attrs["driver."+name] = "1"
		}
	}
	for name, sl := range s.slots {
		add(name, sl)
	}
	for name, own := range s.cfg.Aliases {
		add(name, s.slots[own])
	}
	if problem := attrs[footprint.AttrRuntimeProblem]; problem != "" && infos[footprint.CRI] != nil {
		infos[footprint.CRI].Healthy, infos[footprint.CRI].HealthDescription = false, problem
	}
	return infos, attrs
}

func (s *Set) changed() {
	if s.cfg.Changed != nil {
		s.cfg.Changed()
	}
}

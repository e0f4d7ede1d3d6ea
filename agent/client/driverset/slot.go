package driverset

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"sync"
	"time"

	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/plugins"
	"github.com/steppe-project/steppe/plugins/host"
)

// slot tracks one driver across restarts of its process.
type slot struct {
	set      *Set
	source   Source
	log      *slog.Logger
	reported func() // called after the first fingerprint or failure

	mu      sync.Mutex
	current *Driver
	failure error         // the last start's error, while no process runs
	moved   chan struct{} // closed and replaced when any of these fields changes
	state   model.DriverInfo
	demand  demand
}

func newSlot(s *Set, source Source) *slot {
	return &slot{
		set: s, source: source, log: s.cfg.Logger.With("driver", source.Name()),
		reported: func() {}, moved: make(chan struct{}),
		state: model.DriverInfo{HealthDescription: "starting"},
	}
}

// get waits for a running process.
func (sl *slot) get(ctx context.Context) (*Driver, error) {
	for {
		sl.mu.Lock()
		current := sl.current
		failure := sl.failure
		moved := sl.moved
		sl.mu.Unlock()
		switch {
		case current != nil:
			return current, nil
		case failure != nil:
			return nil, plugins.Recoverable(fmt.Errorf("%w: driver %q does not start: %w", plugins.ErrUnavailable, sl.source.Name(), failure))
		}
		select {
		case <-moved:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func (sl *slot) move(change func()) {
	sl.mu.Lock()
	change()
	close(sl.moved)
	sl.moved = make(chan struct{})
	sl.mu.Unlock()
}

// run follows the driver's processes until ctx ends.
func (sl *slot) run(ctx context.Context) error {
	defer sl.reported()
	var wg sync.WaitGroup
	wg.Go(func() { sl.watchFailures(ctx) })
	wg.Go(func() {
		for ctx.Err() == nil {
			if err := sl.runInstance(ctx); err != nil && ctx.Err() == nil {
				sl.log.Error("driver is not usable", "error", err)
				sl.move(func() { sl.failure = err })
				wake.Sleep(ctx, retryMin)
			}
		}
	})
	err := sl.source.Run(ctx)
	wg.Wait()
	return err
}

// runInstance waits for a driver process and serves it until it ends.
func (sl *slot) runInstance(ctx context.Context) error {
	driver, done, err := sl.source.Instance(ctx)
	if err != nil {
		return err
	}
	d, err := sl.learn(ctx, driver, done)
	if err != nil && wake.Closed(done) {
		wake.Sleep(ctx, renewal) // the process has just exited; give its supervisor time to notice
		return nil
	}
	if err != nil {
		return err
	}
	sl.move(func() { sl.current, sl.failure = d, nil })
	watch, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() { sl.fingerprint(watch, d) })
	if source, ok := driver.(plugins.EventSource); ok {
		wg.Go(func() { sl.events(watch, source) })
	}
	select {
	case <-done:
		sl.log.Warn("driver process has ended, it is started again")
	case <-ctx.Done():
	}
	sl.move(func() { sl.current = nil })
	cancel()
	wg.Wait()
	return nil
}

// learn fetches the capabilities and task schema of a new process.
func (sl *slot) learn(ctx context.Context, driver plugins.Driver, done <-chan struct{}) (*Driver, error) {
	ctx, cancel := context.WithTimeout(ctx, setupTimeout)
	defer cancel()
	d := &Driver{Driver: driver, Name: sl.source.Name(), Gone: done}
	var err error
	if d.Caps, err = d.Capabilities(ctx); err != nil {
		return nil, fmt.Errorf("ask for its capabilities: %w", err)
	}
	schema, err := d.TaskConfigSchema(ctx)
	if err != nil {
		return nil, fmt.Errorf("ask for its task configuration: %w", err)
	}
	if d.Schema, err = host.NewDecoder(schema); err != nil {
		return nil, err
	}
	return d, nil
}

// watchFailures marks the driver unhealthy if it fails to start, or stays down for longer than healthGrace.
func (sl *slot) watchFailures(ctx context.Context) {
	for ctx.Err() == nil {
		changed, failure := sl.source.Failure()
		if failure != nil {
			if sl.info().Healthy {
				wake.Sleep(ctx, healthGrace)
				changed, failure = sl.source.Failure()
			}
			if failure != nil && ctx.Err() == nil {
				sl.move(func() {
					if sl.current == nil {
						sl.failure = failure
					}
				})
				sl.report(model.DriverInfo{HealthDescription: "driver does not start: " + failure.Error()})
				sl.reported()
			}
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// fingerprint follows the driver's fingerprint stream.
func (sl *slot) fingerprint(ctx context.Context, d *Driver) {
	sl.follow(ctx, func() error {
		reports, err := d.Fingerprint(ctx)
		if ctx.Err() != nil {
			return nil // being stopped says nothing about the driver's health
		}
		if err != nil {
			sl.report(model.DriverInfo{Detected: true, HealthDescription: "failed to fingerprint driver: " + err.Error()})
			sl.reported()
			return err
		}
		for f := range reports {
			if ctx.Err() == nil {
				sl.report(infoOf(f))
			}
			sl.reported()
		}
		return nil
	})
}

// events forwards the driver's task events.
func (sl *slot) events(ctx context.Context, source plugins.EventSource) {
	sl.follow(ctx, func() error {
		events, err := source.TaskEvents(ctx)
		if err != nil {
			return err
		}
		for e := range events {
			if sl.set.cfg.Event != nil {
				sl.set.cfg.Event(e)
			}
		}
		return nil
	})
}

// follow calls stream, and calls it again after a pause whenever it returns, until ctx ends.
func (sl *slot) follow(ctx context.Context, stream func() error) {
	delays := retry.Backoff{First: retryMin, Max: retryMax}
	for ctx.Err() == nil {
		err := stream()
		if ctx.Err() != nil {
			return
		}
		sl.log.Debug("driver stream ended", "error", err)
		delays.Sleep(ctx)
	}
}

// report stores the driver's new state, and calls Config.Changed if it differs from the last.
func (sl *slot) report(next model.DriverInfo) {
	var last model.DriverInfo
	next.UpdateTime = time.Now()
	sl.move(func() {
		last = sl.state
		sl.state = next
	})
	same := last.Detected == next.Detected && last.Healthy == next.Healthy &&
		last.HealthDescription == next.HealthDescription && maps.Equal(last.Attributes, next.Attributes)
	if !same {
		sl.set.changed()
	}
}

func (sl *slot) info() *model.DriverInfo {
	sl.mu.Lock()
	defer sl.mu.Unlock()
	out := sl.state
	return &out
}

// infoOf converts a fingerprint to the form that the servers store.
func infoOf(f *plugins.Fingerprint) model.DriverInfo {
	info := model.DriverInfo{
		Attributes: map[string]string{}, Detected: f.Health != plugins.Undetected,
		Healthy: f.Health == plugins.Healthy, HealthDescription: f.Description,
	}
	for k, a := range f.Attributes {
		info.Attributes[k] = a.Text()
	}
	if f.Err != nil {
		info.Healthy, info.HealthDescription = false, f.Err.Error()
	}
	return info
}

package driverset

import (
	"context"
	"errors"
	"time"

	"github.com/steppe-project/steppe/plugins"
)

const (
	// idleTime is how long an on-demand driver runs on after its last use.
	idleTime = time.Minute
	// briefTime is how long a driver's process is kept running after a start that no task asked for. That is long
	// enough for a restarted agent to reattach its tasks, and for the driver to remove old images.
	briefTime = 3 * time.Second
	// imageCheck is how often a stopped driver that has images is started to remove old ones.
	imageCheck = 10 * time.Minute
)

// demand tracks whether a driver's process is needed. The slot's mutex guards it.
type demand struct {
	users int
	until time.Time // keep the process running at least until this time
}

func (d demand) wanted() bool { return d.users > 0 || time.Now().Before(d.until) }

// use keeps the driver's process running until ctx ends, and for idleTime afterwards.
func (sl *slot) use(ctx context.Context) {
	sl.move(func() { sl.demand.users++ })
	context.AfterFunc(ctx, func() {
		sl.move(func() {
			sl.demand.users--
			sl.demand.until = time.Now().Add(idleTime)
		})
	})
}

// want keeps the driver's process running for some time, and starts it if it has been stopped.
func (sl *slot) want(d time.Duration) {
	sl.move(func() {
		if until := time.Now().Add(d); until.After(sl.demand.until) {
			sl.demand.until = until
		}
	})
}

// runOnDemand runs the driver once to fingerprint it, and then only while it is needed.
func (sl *slot) runOnDemand(ctx context.Context) error {
	for {
		sl.want(briefTime)
		period, end := context.WithCancel(ctx)
		done := make(chan error, 1)
		go func() { done <- sl.run(period) }()
		hasImages := sl.awaitIdle(ctx)
		end()
		err := <-done
		if ctx.Err() != nil {
			return err
		}
		stop, cancel := context.WithTimeout(context.WithoutCancel(ctx), stopTimeout)
		err = errors.Join(err, sl.source.Stop(stop))
		cancel()
		if err != nil {
			sl.log.Warn("cannot stop an unused driver", "error", err)
		}
		sl.log.Info("stopped an unused driver; it starts again when it is needed")
		if !sl.awaitDemand(ctx, hasImages) {
			return nil
		}
	}
}

// awaitIdle returns when a healthy driver is not needed any more, or when ctx ends. From then on Get
// waits for the next process. An unhealthy driver keeps running, so that it notices a repair.
func (sl *slot) awaitIdle(ctx context.Context) (hasImages bool) {
	for ctx.Err() == nil {
		sl.mu.Lock()
		current := sl.current
		wait := time.Until(sl.demand.until)
		idle := !sl.demand.wanted() && current != nil && sl.state.Healthy
		moved := sl.moved
		sl.mu.Unlock()
		if idle {
			hasImages = keepsImages(ctx, current)
			if sl.retire(current) {
				return hasImages
			}
			continue
		}
		var due <-chan time.Time
		if wait > 0 {
			due = time.After(wait)
		}
		select {
		case <-due:
		case <-moved:
		case <-ctx.Done():
		}
	}
	return false
}

// retire stops Get from returning the driver's process, so that it can be shut down. It returns false if the driver has been
// requested again in the meantime.
func (sl *slot) retire(d *Driver) bool {
	sl.mu.Lock()
	defer sl.mu.Unlock()
	if sl.demand.wanted() || sl.current != d {
		return false
	}
	sl.current = nil
	return true
}

// awaitDemand returns true when the driver should be started again, and false when ctx ends.
func (sl *slot) awaitDemand(ctx context.Context, hasImages bool) bool {
	var check <-chan time.Time
	if hasImages {
		check = time.After(imageCheck)
	}
	for {
		sl.mu.Lock()
		wanted := sl.demand.wanted()
		moved := sl.moved
		sl.mu.Unlock()
		if wanted {
			return true
		}
		select {
		case <-moved:
		case <-check:
			return true
		case <-ctx.Done():
			return false
		}
	}
}

// keepsImages reports whether a driver has stored images. On an error it assumes so.
func keepsImages(ctx context.Context, d *Driver) bool {
	keeper, ok := d.Driver.(plugins.ImageKeeper)
	if !ok || !d.Caps.Images {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, stopTimeout)
	defer cancel()
	images, err := keeper.Images(ctx)
	return err != nil || len(images) > 0
}

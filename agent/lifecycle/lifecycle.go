// Package lifecycle runs the long-lived parts of an agent, and stops them in order.
package lifecycle

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"
)

// Part is a component that runs for the agent's whole life. Parts are started in order, and stopped one at a time in reverse order.
type Part struct {
	Name string
	Run  func(ctx context.Context) error
	// If Early is set, the part is cancelled as soon as shutdown begins instead of in turn, so that it stops in parallel with the others.
	Early bool

	cancel context.CancelFunc
	done   chan struct{}
	err    error
}

// slowStop is how long a part may take to stop before that is logged.
const slowStop = 5 * time.Second

// Run runs the parts until ctx ends or one of them returns. It then stops all of them and returns their
// errors.
func Run(ctx context.Context, log *slog.Logger, parts []*Part) error {
	ended := make(chan *Part, len(parts))
	for _, p := range parts {
		var own context.Context
		own, p.cancel = context.WithCancel(context.WithoutCancel(ctx))
		p.done = make(chan struct{})
		go func() {
			defer close(p.done)
			p.err = p.Run(own)
			ended <- p
		}()
	}
	var errs []error
	select {
	case <-ctx.Done():
	case p := <-ended:
		if p.err == nil {
			p.err = errors.New("it stopped unexpectedly")
		}
		log.Error("a component of the agent has failed", "part", p.Name, "error", p.err)
	}
	for _, p := range parts {
		if p.Early {
			p.cancel()
		}
	}
	for _, p := range slices.Backward(parts) {
		began := time.Now()
		p.cancel()
		waitEnd(log, p)
		log.Debug("a component of the agent has stopped", "part", p.Name, "took", time.Since(began))
		if p.err != nil && !errors.Is(p.err, context.Canceled) {
			errs = append(errs, fmt.Errorf("%s: %w", p.Name, p.err))
		}
	}
	return errors.Join(errs...)
}

func waitEnd(log *slog.Logger, p *Part) {
	select {
	case <-p.done:
	case <-time.After(slowStop):
		log.Warn("still waiting for a component to stop", "part", p.Name)
	}
	<-p.done
}

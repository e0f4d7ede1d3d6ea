package registry

import (
	"context"
	"errors"
	"time"

	"github.com/steppe-project/steppe/internal/retry"
)

const (
	attempts   = 5
	stalls     = 2 // limit on stalled requests; lower than attempts, because each takes long
	firstPause = 200 * time.Millisecond
	maxPause   = 10 * time.Second
)

// retry calls ask until it succeeds or fails permanently. It gives up after five failures, or after two in which the registry
// sent nothing. It never retries sooner than the registry has asked.
func (c *Client) retry(ctx context.Context, ask func() error) error {
	delays := retry.Backoff{First: c.o.Pause, Max: maxPause}
	stalled := 0
	for failed := 1; ; failed++ {
		err := ask()
		var e *Error
		if err == nil || !errors.As(err, &e) || !e.Temporary() || failed == attempts || ctx.Err() != nil {
			return err
		}
		if e.stall {
			stalled++
		}
		if stalled == stalls || e.After > maxPause || e.Kind == Limited && c.o.Impatient {
			return err
		}
		wait := time.NewTimer(max(delays.Next(), e.After))
		select {
		case <-wait.C:
		case <-ctx.Done():
			wait.Stop()
			return context.Cause(ctx)
		}
	}
}

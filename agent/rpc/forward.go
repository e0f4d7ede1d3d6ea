package rpc

import (
	"context"
	"time"

	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/model"
)

// mustForward reports whether a call has to be answered by the leader.
func (s *Server) mustForward(spec Spec, stale bool) bool {
	switch spec.Forward {
	case Leader:
		return s.cfg.Router != nil
	case LeaderOrStale:
		return s.cfg.Router != nil && !stale
	case Local:
	}
	return false
}

// follow runs a call on the leader. If this server is the leader, it calls the function "here". Otherwise it calls
// the function "there" with a connection to the leader. It waits while no leader is known, and retries if the call
// certainly was not applied or is safe to repeat.
func follow[T any](
	ctx context.Context, s *Server, spec Spec,
	here func() (T, error), there func(context.Context, *conn) (T, error),
) (T, error) {
	var trouble time.Time // when the current series of failures began
	delays := retry.Backoff{First: forwardBackoffMin, Max: forwardBackoffMax}
	for {
		addr, self, changed := s.cfg.Router.Leader()
		var out T
		var err error
		began := time.Now()
		switch {
		case self:
			out, err = here()
		case addr == "":
			err = errNoLeader
		default:
			err = s.atLeader(ctx, spec, addr, changed, func(ctx context.Context, c *conn) error {
				var err error
				out, err = there(ctx, c)
				return err
			})
		}
		if err == nil || !mayRepeat(spec, err) {
			return out, err
		}
		if trouble.IsZero() || time.Since(began) > forwardPatience/2 {
			trouble = time.Now()
			delays.Reset()
		}
		if time.Since(trouble) > forwardPatience {
			return out, err
		}
		wait := time.NewTimer(delays.Next())
		select {
		case <-changed:
			wait.Stop()
			// Pause briefly even after a change of leader, because leadership may be flapping.
			delays.Reset()
			time.Sleep(retry.Jitter(forwardBackoffMin))
		case <-wait.C:
		case <-ctx.Done():
			wait.Stop()
			return out, ctx.Err()
		}
	}
}

// mayRepeat reports whether a failed call may be sent again: nothing was applied,
// or repeating does no harm.
func mayRepeat(spec Spec, err error) bool {
	if isNotSent(err) || model.CodeOf(err) == model.CodeNotLeader {
		return true
	}
	return spec.retriable() && model.CodeOf(err) == model.CodeUnavailable
}

// atLeader calls the given function with a connection to the leader. If that server loses the leadership and does not answer
// soon, the call is abandoned, so that a frozen or partitioned leader cannot block its callers.
func (s *Server) atLeader(
	ctx context.Context, spec Spec, addr string, changed <-chan struct{}, do func(context.Context, *conn) error,
) error {
	c, err := s.cfg.Pool.conn(place{addr: addr})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	stop, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		if s.deposed(stop, addr, changed) {
			cancel(outcomeUnknown(spec.Name))
		}
	}()
	err = do(ctx, c)
	close(stop)
	<-stopped
	cancel(nil)
	return err
}

// deposed blocks until the server at addr has lost the leadership for deposedGrace, or another server has been the leader for
// succeededGrace, and then returns true. It returns false if stop is closed first.
func (s *Server) deposed(stop <-chan struct{}, addr string, changed <-chan struct{}) bool {
	var grace <-chan time.Time // nil while addr leads
	for {
		select {
		case <-stop:
			return false
		case <-grace:
			return true
		case <-changed:
			now, self, next := s.cfg.Router.Leader()
			changed = next
			switch {
			case now == addr && !self:
				grace = nil
			case now != "" || self:
				grace = time.After(succeededGrace)
			case grace == nil:
				grace = time.After(deposedGrace)
			}
		}
	}
}

package base

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
)

const (
	// firstRetry and lastRetry bound the backoff while no server answers, and giveUp the total time.
	firstRetry = 250 * time.Millisecond
	lastRetry  = 2 * time.Second
	giveUp     = 5 * time.Minute
	// quietRetry is how long retries go on before the user is told.
	quietRetry = 3 * time.Second
)

// Patiently calls ask, and retries while no server answers, so that a server restart or an election does not end a
// command that follows something. It reports the wait through say.
func Patiently[T any](ctx context.Context, o *IO, say func(format string, args ...any), ask func(context.Context) (T, error)) (T, error) {
	var silent time.Time // when the servers stopped answering
	wait := firstRetry
	said := false
	for {
		v, err := ask(ctx)
		if silent.IsZero() {
			silent = time.Now()
		}
		if err == nil || !Passing(err) || time.Since(silent) > giveUp {
			if err == nil && said {
				say("The agent is answering again.")
			}
			return v, err
		}
		if !said && time.Since(silent) > quietRetry {
			said = true
			say("No answer from %s, asking again: %s", o.Client.Config().Address, Clean(err.Error()))
		}
		wake.Sleep(ctx, wait)
		wait = min(2*wait, lastRetry)
		if ctx.Err() != nil {
			return v, ctx.Err()
		}
	}
}

// Retry repeats a call in silence while its error may pass, as when an agent restarts or the servers elect a leader.
func Retry(ctx context.Context, patience time.Duration, call func() error) error {
	for began := time.Now(); ; wake.Sleep(ctx, firstRetry) {
		if err := cmp.Or(call(), ctx.Err()); err == nil || !Passing(err) || time.Since(began) > patience || ctx.Err() != nil {
			return cmp.Or(ctx.Err(), err)
		}
	}
}

// Passing reports whether an error is temporary, so that the request may be retried.
func Passing(err error) bool {
	if errors.Is(err, context.Canceled) {
		return false
	}
	switch model.CodeOf(err) {
	case model.CodeUnavailable, model.CodeNotLeader, model.CodeInternal:
		return true
	}
	return false
}

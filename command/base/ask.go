package base

import (
	"cmp"
	"context"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/engine/poll"
	"github.com/steppe-project/steppe/internal/retry"
)

// Poll is poll.Every, and tells the user while no server answers.
func Poll[T any](o *IO, pause time.Duration, read func(context.Context) (T, error)) *poll.Poller[T] {
	p := poll.Every(pause, read)
	p.OnSilence = o.SaySilence(o.Say)
	return p
}

// Watch is poll.Changes, and tells the user while no server answers.
func Watch[T any](o *IO, q api.Query, read func(context.Context, *api.Query) (T, api.Meta, error)) *poll.Poller[T] {
	p := poll.Changes(q, read)
	p.OnSilence = o.SaySilence(o.Say)
	return p
}

// SaySilence returns the OnSilence of a poller, which reports through say.
func (o *IO) SaySilence(say func(format string, args ...any)) func(error) {
	return func(err error) {
		if err == nil {
			say("The agent is answering again.")
		} else {
			say("No answer from %s, asking again: %s", o.Client.Config().Address, Clean(err.Error()))
		}
	}
}

// Retry repeats a call in silence while its error may pass, as when an agent restarts or the servers elect a leader.
func Retry(ctx context.Context, patience time.Duration, call func() error) error {
	policy := retry.Policy{First: 100 * time.Millisecond, Max: 300 * time.Millisecond, Patience: max(patience, 1), If: retry.NotRefused}
	err := policy.Do(ctx, call)
	return cmp.Or(ctx.Err(), err)
}

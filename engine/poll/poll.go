// Package poll is how a command waits for something in the cluster. A Poller reads a value again and again, by blocking
// queries where the API has them, and outlasts the restart of an agent or an election.
//
//	evals := poll.Changes(api.Query{}, func(ctx context.Context, q *api.Query) (*model.Evaluation, api.Meta, error) {
//		return client.Evaluations().Get(ctx, id, q)
//	})
//	eval, err := evals.Until(ctx, func(e *model.Evaluation) bool { return e.Status != model.EvalPending })
package poll

import (
	"cmp"
	"context"
	"time"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/internal/wake"
)

const (
	// firstRetry and lastRetry bound the delay while no server answers.
	firstRetry      = 250 * time.Millisecond
	lastRetry       = 2 * time.Second
	defaultPatience = 5 * time.Minute
	// quietTime is how long no server may answer before the user is told.
	quietTime = 3 * time.Second
	// readTime bounds a read, beyond the Wait of a blocking query. TCP takes up to 15 minutes to notice a machine that is gone.
	readTime    = time.Minute
	defaultWait = 30 * time.Second
)

// Poller reads a value repeatedly.
type Poller[T any] struct {
	// Pause is the time between two reads.
	Pause time.Duration
	// Timeout, if set, is how long the caller wants to wait in all, from the first read.
	Timeout time.Duration
	// Patience is how long no server may answer. The default is five minutes.
	Patience time.Duration
	// OnSilence, if set, gets the error once no server has answered for some seconds, and nil when one does again.
	OnSilence func(error)

	read  func(context.Context) (T, error)
	began time.Time
}

// Every returns a poller that reads with a pause in between.
func Every[T any](pause time.Duration, read func(context.Context) (T, error)) *Poller[T] {
	return &Poller[T]{Pause: pause, read: within(readTime, read)}
}

func within[T any](limit time.Duration, read func(context.Context) (T, error)) func(context.Context) (T, error) {
	return func(ctx context.Context) (T, error) {
		ctx, cancel := context.WithTimeout(ctx, limit)
		defer cancel()
		return read(ctx)
	}
}

// Changes returns a poller whose reads block until the value is newer than the last one, or the query's Wait is over.
func Changes[T any](q api.Query, read func(context.Context, *api.Query) (T, api.Meta, error)) *Poller[T] {
	q.Wait = cmp.Or(q.Wait, defaultWait)
	return &Poller[T]{read: within(q.Wait+readTime, func(ctx context.Context) (T, error) {
		value, meta, err := read(ctx, &q)
		q.Index = meta.Index // after an error it is 0, so the next server answers at once
		return value, err
	})}
}

// Next returns the next value. The first call does not pause. If ctx ends, the error is that of ctx.
func (p *Poller[T]) Next(ctx context.Context) (value T, err error) {
	if p.began.IsZero() {
		p.began = time.Now()
	} else if !wake.Sleep(ctx, p.Pause) {
		return value, ctx.Err()
	}
	if value, err = p.read(ctx); retry.NotRefused(err) && ctx.Err() == nil {
		value, err = p.outlast(ctx)
	}
	if err != nil && ctx.Err() != nil {
		return value, ctx.Err()
	}
	return value, err
}

// outlast reads until a server answers.
func (p *Poller[T]) outlast(ctx context.Context) (value T, err error) {
	since, told := time.Now(), false
	policy := retry.Policy{First: firstRetry, Max: lastRetry, Patience: cmp.Or(p.Patience, defaultPatience), If: retry.NotRefused}
	err = policy.Do(ctx, func() (err error) {
		value, err = p.read(ctx)
		silent := !told && retry.NotRefused(err) && time.Since(since) > quietTime
		if p.OnSilence != nil && (silent || told && err == nil) {
			told = true
			p.OnSilence(err)
		}
		return err
	})
	return value, err
}

// Expired reports whether the Timeout is over.
func (p *Poller[T]) Expired() bool { return p.Timeout > 0 && time.Since(p.began) > p.Timeout }

// Until returns the first value that is done, or the last one once the Timeout is over.
func (p *Poller[T]) Until(ctx context.Context, done func(T) bool) (T, error) {
	for {
		if value, err := p.Next(ctx); err != nil || done(value) || p.Expired() {
			return value, err
		}
	}
}

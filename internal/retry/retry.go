// Package retry decides whether and when a failed call is made again.
//
// Most callers need only a Policy:
//
//	err := retry.Policy{First: 50 * time.Millisecond, Max: 2 * time.Second, Patience: time.Minute}.Do(ctx, call)
//
// A loop that also waits for other events takes its delays from a Backoff. Code that must be deterministic, or that stores its
// delay, uses Double and Delay, which have no jitter.
package retry

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/steppe-project/steppe/internal/wake"
)

// Policy says how a call is repeated.
type Policy struct {
	// First and Max bound the delay between attempts.
	First, Max time.Duration
	// No attempt follows a failure after Patience, or after so many Attempts. Zero means no limit.
	Patience time.Duration
	Attempts int
	// If reports whether an error is worth another attempt. The default is Transient.
	If func(error) bool
}

// Do makes a call until it succeeds, the policy gives up, or ctx ends. It returns the error of the last attempt.
func (p Policy) Do(ctx context.Context, call func() error) error {
	if p.If == nil {
		p.If = Transient
	}
	delays, began := Backoff{First: p.First, Max: p.Max}, time.Now()
	for attempt := 1; ; attempt++ {
		err := call()
		exhausted := attempt == p.Attempts || p.Patience > 0 && time.Since(began) > p.Patience
		if err == nil || exhausted || ctx.Err() != nil || !p.If(err) || !delays.Sleep(ctx) {
			return err
		}
	}
}

// Backoff gives delays that double from First up to Max, with jitter.
type Backoff struct {
	First, Max time.Duration
	last       time.Duration
}

// Next returns the next delay.
func (b *Backoff) Next() time.Duration {
	b.last = Double(b.last, b.First, b.Max)
	return Jitter(b.last)
}

// Sleep waits for the next delay. It returns false if ctx ends first.
func (b *Backoff) Sleep(ctx context.Context) bool { return wake.Sleep(ctx, b.Next()) }

// Reset makes the next delay the first again.
func (b *Backoff) Reset() { b.last = 0 }

// Jitter shortens a delay by up to a quarter, so that callers that failed together do not return together. It never lengthens
// one, so a Max is a true limit.
func Jitter(d time.Duration) time.Duration { return d - rand.N(max(d, 0)/4+1) }

// Double returns the delay that follows the last one, which is zero after a success.
func Double(last, first, limit time.Duration) time.Duration { return min(max(2*last, first), limit) }

// Delay returns the delay after so many failures in a row.
func Delay(failures int, first, limit time.Duration) (d time.Duration) {
	for ; failures > 0 && d < limit; failures-- {
		d = Double(d, first, limit)
	}
	return d
}

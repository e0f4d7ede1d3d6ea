package engine

import "time"

// Clock is a machine's clock: it may run too fast, and be set wrong.
type Clock struct {
	// Skew is the clock's offset from the true time.
	Skew time.Duration

	e      *Engine
	drift  float64 // fraction by which the clock has run fast since the time in since
	since  time.Time
	gained time.Duration
}

// NewClock returns an accurate clock.
func (e *Engine) NewClock() Clock { return Clock{e: e, since: e.Now} }

// Ticks returns the monotonic time, which drifts but ignores Skew.
func (c *Clock) Ticks() time.Time {
	return c.e.Now.Add(c.gained + time.Duration(c.drift*float64(c.e.Now.Sub(c.since))))
}

// Drift increases the clock's rate by the fraction more, from now on.
func (c *Clock) Drift(more float64) {
	c.gained += time.Duration(c.drift * float64(c.e.Now.Sub(c.since)))
	c.since, c.drift = c.e.Now, c.drift+more
}

// Wall returns the wall-clock time, including Skew.
func (c *Clock) Wall() time.Time { return c.Ticks().Add(c.Skew) }

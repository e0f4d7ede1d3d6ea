package model

import "time"

// SteadyClock records the jumps of the cluster clock that a server has observed. That clock follows
// the machines' clocks, which somebody may set. A jump must not count as time that a node was down.
// The zero value trusts the clock.
type SteadyClock struct {
	// From is the cluster's time when the server began to watch.
	From time.Time
	// Jumps are the moments when the clock gained more than the time that passed.
	Jumps []ClockJump
}

// MinClockJump is the smallest forward jump that is detected. ClockJump.By may include up to that much earlier drift.
const MinClockJump = time.Second

// ClockJump is a jump of the cluster clock by By, ending at At. The clock never showed the times in
// between. So a timestamp less than a second before At was taken after the jump, and truncated to
// seconds.
type ClockJump struct {
	At time.Time
	By time.Duration
	// Before is the latest time that the clock can have shown before the jump, or zero if unknown. It
	// matters when a server learns of a jump long afterwards.
	Before time.Time
}

// After returns the cluster time at which d has certainly elapsed since t, allowing for clock jumps.
func (s SteadyClock) After(t time.Time, d time.Duration) time.Time {
	if t.Before(s.From) {
		t = s.From
	}
	until := t.Add(d)
	for _, j := range s.Jumps {
		if !t.After(j.At.Add(max(MinClockJump-j.By, -time.Second))) && (j.Before.IsZero() || !t.After(j.Before)) {
			until = until.Add(j.By)
		}
	}
	return until
}

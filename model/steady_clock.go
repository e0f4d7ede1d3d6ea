package model

import "time"

// SteadyClock records the jumps of the cluster's clock that a server has observed, such as when an operator sets a machine's
// time. That keeps a jump from counting as time that a node was down. The zero value assumes no jumps.
type SteadyClock struct {
	// From is the cluster time at which the server began to watch for clock jumps.
	From time.Time
	// Jumps lists the occasions on which the clock jumped forward.
	Jumps []ClockJump
}

// MinClockJump is the smallest forward jump that is detected. ClockJump.By may include up to that much earlier drift.
const MinClockJump = time.Second

// ClockJump is a forward jump of the cluster clock by the duration By, to the time At. Since the times in between were skipped,
// a timestamp less than a second before At must have been taken after the jump and truncated to seconds.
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

package consensus

import (
	"slices"
	"sync"
	"time"

	"github.com/steppe-project/steppe/model"
)

// Clock is one server's reading of the cluster's time. Timestamps in the state (when to retry, since when
// something has been healthy) are compared with it, so it must advance evenly whatever happens to the machines'
// clocks:
//
//   - It never goes back, even under a new leader whose clock is behind: it is never earlier than the newest log
//     entry. Only Rewind takes it back.
//   - It never stands still. While it is ahead of the machine's clock, it runs 10% slow until both agree. (An
//     hour's lead, as after a clock was set wrong for a while, takes ten hours to correct, and delays are a tenth
//     longer meanwhile.)
//   - It follows forward jumps of Wall at once. Code that must not fire early because of such a
//     jump uses Steady, which records them.
type Clock struct {
	// Wall is the machine's wall clock. Elapsed is a monotonic clock with an arbitrary origin. Newest returns the
	// timestamp (unix ns) of the last applied entry. All are required.
	Wall    func() time.Time
	Elapsed func() time.Duration
	Newest  func() int64
	// Leads reports whether this server leads, so that this clock stamps the log entries. A follower's clock
	// affects nobody, however wrong it is. Nil means that it always leads.
	Leads func() bool

	mu     sync.Mutex
	at     int64 // the last result of Now, unix ns
	then   time.Duration
	steady model.SteadyClock
	seen   time.Duration // Elapsed when steady was last updated
	ahead  int64         // expected cluster time minus Elapsed, ignoring gains below jumpThreshold
	most   int64         // the largest value of ahead since the last jump
	led    bool          // the result of Leads at the last call of Now
	term   uint64        // term of the last applied entry
}

const (
	// slewing sets how fast a clock that is ahead is corrected: it loses 1/slewing of the elapsed time.
	slewing = 10
	// jumpThreshold is the smallest forward step of the clock that is recorded as a jump. It is shorter than a node's lease.
	// maxJumps is how many jumps are remembered.
	jumpThreshold = model.MinClockJump
	maxJumps      = 64
)

// MaxClockStep is the largest difference between two clocks that counts as drift rather than as a wrong clock.
const MaxClockStep = 5 * time.Minute

// Rewind sets the clock back if it is far ahead of both Wall and the newest log entry.
func (c *Clock) Rewind() {
	c.mu.Lock()
	defer c.mu.Unlock()
	at, elapsed := max(c.Wall().UnixNano(), c.Newest()), c.Elapsed()
	if c.at-at > int64(MaxClockStep/2) { // half, because the gap shrinks while the rewind is being committed
		c.at, c.then = at, elapsed
		c.steady = model.SteadyClock{}
		c.detectJump(at, elapsed)
	}
}

// Now returns the cluster's time.
func (c *Clock) Now() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	wall := c.Wall().UnixNano()
	elapsed := c.Elapsed()
	newest := c.Newest()
	passed := int64(max(elapsed-c.then, 0))
	at := c.at + passed
	lost := int64(0)
	if ahead := at - wall; ahead > 0 {
		lost = min(ahead, passed/slewing)
		at -= lost
	}
	c.at, c.then = max(at, wall, newest), elapsed
	leads := c.leads()
	if leads && !c.led {
		lost = c.possibleSlew(elapsed)
		c.switchSource(c.at, elapsed)
	}
	c.led = leads
	if leads {
		c.ahead -= lost
		c.detectJump(c.at, elapsed)
	}
	return time.Unix(0, c.at).UTC()
}

func (c *Clock) leads() bool { return c.Leads == nil || c.Leads() }

// possibleSlew returns how much time the clock may have lost by running slow to correct itself, since c.steady was
// last updated.
func (c *Clock) possibleSlew(elapsed time.Duration) int64 {
	return int64(max(elapsed-c.seen, 0)) / slewing
}

// Applied records the timestamp and term of an applied entry, so that a follower knows about past clock jumps when it becomes
// the leader. A follower cannot tell whether the leader's clock has been running slow to correct itself since the previous
// entry, so Applied assumes that it has.
func (c *Clock) Applied(at int64, term uint64) {
	elapsed := c.Elapsed()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.ahead -= c.possibleSlew(elapsed)
	if term != c.term {
		c.term, c.led = term, false
		c.switchSource(at, elapsed)
	}
	c.detectJump(at, elapsed)
}

// switchSource records that a different server's clock stamps the entries from now on. The new clock continues
// from the log's last timestamp, which may be behind the old clock's last reading, and catches up later. Jumps
// after that timestamp never reached the log, so they are forgotten.
func (c *Clock) switchSource(at int64, elapsed time.Duration) {
	c.steady.Jumps = slices.DeleteFunc(slices.Clone(c.steady.Jumps), func(j model.ClockJump) bool {
		never := j.At.UnixNano() > at
		if never {
			c.ahead -= int64(j.By)
		}
		return never
	})
	c.ahead = min(c.ahead, at-int64(elapsed))
}

// detectJump records a jump if the reading at is too far ahead of the expected time. c.mu must be held.
func (c *Clock) detectJump(at int64, elapsed time.Duration) {
	ahead, now := at-int64(elapsed), time.Unix(0, at).UTC()
	c.seen, c.most = elapsed, max(c.most, c.ahead)
	switch by := time.Duration(ahead - c.ahead); {
	case c.steady.From.IsZero():
		c.steady.From = now
		c.ahead = ahead
		c.most = ahead
	case by >= jumpThreshold:
		before := time.Unix(0, int64(elapsed)+c.most).UTC().Add(jumpThreshold)
		jumps := append(slices.Clone(c.steady.Jumps), model.ClockJump{At: now, By: by, Before: before})
		if len(jumps) > maxJumps {
			c.steady.From, jumps = jumps[0].At, jumps[1:]
		}
		c.steady.Jumps = jumps
		c.ahead = ahead
		c.most = ahead
	}
}

// Steady returns the known forward jumps of the clock, and since when they have been recorded.
func (c *Clock) Steady() model.SteadyClock {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.steady
}

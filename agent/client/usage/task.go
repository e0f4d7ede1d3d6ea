package usage

import (
	"cmp"
	"context"
	"sync/atomic"
	"time"

	"github.com/steppe-project/steppe/drivers/shim/cgroup"
	"github.com/steppe-project/steppe/model/usage"
	"github.com/steppe-project/steppe/plugins"
)

// driverFresh is how long a third-party driver's last statistics are reused if no newer ones arrive.
const driverFresh = 2 * usage.Step

// counter converts successive readings of a monotonic counter to rates.
type counter struct {
	last int64
	at   time.Time // zero if there is no last reading
}

// rate returns the increase per second since the last reading. It returns a gap if either reading is missing (negative), or if
// the counter has been reset.
func (c *counter) rate(value int64, now time.Time) float32 {
	before := *c
	if value < 0 {
		*c = counter{}
		return usage.Gap()
	}
	*c = counter{value, now}
	if before.at.IsZero() || value < before.last || !now.After(before.at) {
		return usage.Gap()
	}
	return float32(float64(value-before.last) / now.Sub(before.at).Seconds())
}

// probe measures one running task, through either its cgroup or its driver's statistics.
type probe struct {
	meter                         *cgroup.Meter
	follower                      *follower
	cpu, throttled, read, written counter
	memoryWait, diskWait          counter
	kills                         int64 // the kills for lack of memory that were passed on
	held                          int64 // as in usage.TaskSample
}

// close stops the measurement and resets the probe.
func (p *probe) close() {
	if p.meter != nil {
		p.meter.Close()
	}
	if p.follower != nil {
		p.follower.cancel()
	}
	*p = probe{}
}

// readGroup fills in a sample from the task's control group.
func (s *Sampler) readGroup(p *probe, t Task, now time.Time, coreMHz float32, sample usage.Values) {
	c, ok := s.counters(p, t)
	if !ok || c.CPU == 0 { // a job can move its task to another cgroup, which leaves this one unused
		return
	}
	const second = float32(time.Second)
	sample[usage.CPU] = p.cpu.rate(int64(c.CPU), now) / second * coreMHz
	sample[usage.Throttled] = p.throttled.rate(int64(c.Throttled), now) / second
	sample[usage.DiskRead] = p.read.rate(c.Read, now)
	sample[usage.DiskWrite] = p.written.rate(c.Written, now)
	sample[usage.MemoryWait] = p.memoryWait.rate(int64(c.MemoryWait), now) / second
	sample[usage.DiskWait] = p.diskWait.rate(int64(c.DiskWait), now) / second
	if c.OOMKills > p.kills && t.Killed != nil {
		p.kills = c.OOMKills
		t.Killed(t.Name, c.OOMKills)
	}
	if c.WorkingSet >= 0 {
		sample[usage.Memory], p.held = float32(c.WorkingSet), c.Held
	}
}

// counters reads the task's cgroup counters. It opens the cgroup on first use, and again after a task restart has replaced it.
func (s *Sampler) counters(p *probe, t Task) (cgroup.Counters, bool) {
	if p.meter != nil {
		if c, ok := p.meter.Read(s.buf); ok {
			return c, true
		}
		p.close()
	}
	for _, reserved := range []bool{false, true} {
		p.meter = s.tree().Scope(t.AllocID, t.Name, reserved).Meter()
		if p.meter != nil {
			return p.meter.Read(s.buf)
		}
	}
	return cgroup.Counters{}, false
}

// follower receives a third-party driver's statistics in the background, so that a slow driver does not delay sampling.
type follower struct {
	cancel context.CancelFunc
	ended  atomic.Bool
	newest atomic.Pointer[received]
}

// received is a driver's usage statistics with the time at which they arrived.
type received struct {
	plugins.Usage
	at time.Time
}

// askDriver fills in a sample from the newest figures of the task's driver.
func (s *Sampler) askDriver(ctx context.Context, p *probe, t Task, now time.Time, sample usage.Values) {
	if p.follower == nil || p.follower.ended.Load() {
		p.close()
		ctx, cancel := context.WithCancel(ctx)
		f := &follower{cancel: cancel}
		p.follower = f
		s.followers.Go(func() { f.run(ctx, t) })
		return
	}
	u := p.follower.newest.Load()
	if u == nil || now.Sub(u.at) > driverFresh {
		return
	}
	if len(u.CPU.Measured) > 0 {
		sample[usage.CPU] = float32(u.CPU.TotalTicks)
	}
	// Drivers do not report the working set. RSS comes closest, because Usage includes all cached files.
	if len(u.Memory.Measured) > 0 {
		sample[usage.Memory] = float32(cmp.Or(u.Memory.RSS, u.Memory.Usage))
		p.held = int64(u.Memory.RSS)
	}
	copy(sample, sample.Checked())
}

func (f *follower) run(ctx context.Context, t Task) {
	defer f.ended.Store(true)
	stats, err := t.Stats(ctx)
	if err != nil {
		return // the next sampling round tries again
	}
	for {
		select {
		case u, open := <-stats:
			if !open {
				return
			}
			f.newest.Store(&received{u.Total, time.Now()})
		case <-ctx.Done():
			return
		}
	}
}

// Package watchdog gives up on work that takes too much time or memory. It is the last line of
// defence around parsers of other projects, which cannot be stopped or be told a limit.
//
// Abandoned work keeps running until the process exits, and memory is measured for the whole process. So use this package only
// in commands and short-lived processes, never in an agent.
package watchdog

import (
	"fmt"
	"math"
	"runtime/debug"
	"runtime/metrics"
	"sync/atomic"
	"time"

	"github.com/steppe-project/steppe/model"
)

// Limits of reading one input.
const (
	// MaxMemory is how much the process may grow.
	MaxMemory = 384 << 20
	// BaseTime is the time limit for a small input, and maxTime that for the largest.
	BaseTime = 4 * time.Second
	maxTime  = 2 * time.Minute

	checkInterval = 5 * time.Millisecond
	// maxGap is the most time that one check adds to the clock. A longer gap means that the process was suspended.
	maxGap = 500 * time.Millisecond
)

// Clock counts the time that work takes.
type Clock struct {
	pauses  atomic.Int32
	extra   atomic.Int64 // a time.Duration
	place   atomic.Value // a string
	last    time.Time
	elapsed time.Duration
}

// Pause stops the clock while the work waits for something else, such as an agent's answer.
func (c *Clock) Pause() (resume func()) {
	c.pauses.Add(1)
	return func() { c.pauses.Add(-1) }
}

// At records which part of the input is being processed, for the error message. "" clears it.
func (c *Clock) At(place string) { c.place.Store(place) }

// AllowExpansion adds time for the bytes that YAML aliases add to the input.
func (c *Clock) AllowExpansion(bytes int) {
	c.extra.Add(int64(BaseTime) * int64(bytes/(256<<10)))
}

// overrun returns the error for work that has used up its time, else nil.
func (c *Clock) overrun(name string, limit time.Duration) error {
	if extra := time.Duration(c.extra.Load()); extra > 0 {
		limit = min(limit+extra, maxTime)
	}
	if c.advance() <= limit {
		return nil
	}
	where := ""
	if place, _ := c.place.Load().(string); place != "" {
		where = ", and the time ran out in " + place
	}
	return model.Errorf(model.CodeInvalid, "%s: too much to evaluate: it takes longer than %s%s; %s", name, limit, where, advice)
}

func (c *Clock) advance() time.Duration {
	now := time.Now()
	if c.pauses.Load() == 0 {
		c.elapsed += min(now.Sub(c.last), maxGap)
	}
	c.last = now
	return c.elapsed
}

// Run returns the result of work, or an error as soon as it exceeds the limit on time or memory. name identifies
// the input in that error.
func Run[T any](name string, timeLimit time.Duration, work func(*Clock) (T, error)) (T, error) {
	return run(name, timeLimit, MaxMemory, work)
}

// JobFileTime returns the time limit for evaluating a job file of that size.
func JobFileTime(bytes int) time.Duration { return timeFor(bytes, 128<<10) }

// ConversionTime returns the time limit for converting Compose or Kubernetes files of that size. It grows faster
// than JobFileTime, because services are compared in pairs.
func ConversionTime(bytes int) time.Duration { return timeFor(bytes, 32<<10) }

// timeFor returns the time limit for an input of the given size: BaseTime, plus another BaseTime per step bytes, up to maxTime.
func timeFor(bytes, step int) time.Duration {
	return min(BaseTime*time.Duration(1+bytes/step), maxTime)
}

// ErrMemory is the error of WithinMemory.
var ErrMemory = fmt.Errorf("it takes more than %d MiB of memory", MaxMemory>>20)

// WithinMemory is like Run, but enforces only the memory limit.
func WithinMemory(work func() error) error {
	workErr, err := run("", math.MaxInt64, MaxMemory, func(*Clock) (error, error) { return work(), nil })
	if err != nil {
		return ErrMemory
	}
	return workErr
}

func run[T any](name string, timeLimit time.Duration, memoryLimit int64, work func(*Clock) (T, error)) (T, error) {
	type outcome struct {
		value T
		err   error
	}
	before := memoryInUse()
	// Set a soft memory limit so that the garbage collector runs before the watchdog's limit is reached, and garbage does not
	// count against it.
	usual := debug.SetMemoryLimit(before + memoryLimit*3/4)
	defer debug.SetMemoryLimit(usual)
	clock := &Clock{last: time.Now()}
	done := make(chan outcome, 1)
	go func() {
		value, err := work(clock)
		done <- outcome{value, err}
	}()
	ticks := time.NewTicker(checkInterval)
	defer ticks.Stop()
	var none T
	for {
		select {
		case out := <-done:
			return out.value, out.err
		case <-ticks.C:
			if err := clock.overrun(name, timeLimit); err != nil {
				return none, err
			}
			if memoryInUse()-before > memoryLimit {
				return none, OutOfMemory(name)
			}
		}
	}
}

const advice = "look for values that are built from one another, and for large loops"

// OutOfMemory is the error for an input that needs more than MaxMemory.
func OutOfMemory(name string) error {
	return model.Errorf(model.CodeInvalid, "%s: too much to evaluate: %v; %s", name, ErrMemory, advice)
}

func memoryInUse() int64 {
	samples := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/memory/classes/heap/stacks:bytes"}}
	metrics.Read(samples)
	return int64(samples[0].Value.Uint64() + samples[1].Value.Uint64())
}

package usage

import (
	"cmp"
	"slices"
	"time"

	"github.com/steppe-project/steppe/model"
)

const (
	// Step is the time between two samples.
	Step = 10 * time.Second
	// Kept is the retention of a normal history, and Brief that of one made by NewBriefHistory.
	Kept  = 24 * time.Hour
	Brief = 5 * time.Minute
	// Longest is the longest window. Beyond Kept, servers answer from their disks.
	Longest = 3660 * 24 * time.Hour

	stepsAMinute = int64(time.Minute / Step)
)

func slotOf(t time.Time, step time.Duration) int64 { return t.Unix() / int64(step/time.Second) }

// UntilNext returns the time until the next sample, for a sampler that runs at a fixed offset into each Step. Unlike a ticker,
// it follows the wall clock, so it neither skips a Step nor samples one twice.
func UntilNext(now time.Time, offset time.Duration) time.Duration {
	wait := now.Truncate(Step).Add(offset).Sub(now)
	for wait < time.Second { // a rate over a shorter time would be mostly noise
		wait += Step
	}
	return wait
}

// Window selects a part of a history.
type Window struct {
	// Since is how far to go back; 0 means an hour.
	Since time.Duration
	// Points, if above 0, limits the number of values returned. Adjacent values are averaged to meet the limit.
	Points int
}

// Validate returns an error if the window is out of range.
func (w Window) Validate() error {
	switch {
	case w.Since < 0:
		return model.Errorf(model.CodeInvalid, "since is %s: give the time to go back without a sign, such as 15m", w.Since)
	case w.Since > Longest:
		return model.Errorf(model.CodeInvalid, "since is more than ten years: give a duration such as 15m or 30d")
	case w.Points < 0:
		return model.Errorf(model.CodeInvalid, "points is %d: give a number above 0, or leave it out to get all", w.Points)
	}
	return nil
}

// History holds the samples of one task, group or node. It is not safe for concurrent use.
type History struct {
	steps, minutes [metrics]ring
}

// NewHistory returns an empty history that keeps a day of samples.
func NewHistory() *History { return newHistory(time.Hour, int32(Kept/time.Minute)+1) }

// NewBriefHistory returns an empty history that keeps samples only for the duration Brief.
func NewBriefHistory() *History { return newHistory(Brief, 0) }

func newHistory(fine time.Duration, minutes int32) *History {
	h := &History{}
	for m := range metrics {
		h.steps[m].limit = int32(fine/Step) + 1 // one more for the Step that has not ended
		h.minutes[m].limit = minutes
	}
	return h
}

// IsBrief reports whether NewBriefHistory made h.
func (h *History) IsBrief() bool { return h.minutes[0].limit == 0 }

// Newest returns the start of the last Step that has a sample.
func (h *History) Newest() time.Time { return time.Unix(h.steps[0].newest*int64(Step/time.Second), 0) }

// Add records a sample, which must have every metric.
func (h *History) Add(at time.Time, sample Values) {
	minute := slotOf(at, time.Minute)
	for m := range metrics {
		h.steps[m].put(slotOf(at, Step), sample[m])
		h.minutes[m].put(minute, h.steps[m].mean(minute*stepsAMinute, stepsAMinute))
	}
}

// Read returns the samples in a window, which must be valid, up to the last complete step before now. Windows longer than an
// hour use one-minute steps.
func (h *History) Read(now time.Time, w Window) Series {
	since := cmp.Or(w.Since, time.Hour)
	rings := &h.steps
	step := Step
	if since > time.Hour && !h.IsBrief() {
		rings = &h.minutes
		step = time.Minute
	}
	points := int64((since + step - 1) / step)
	merged := int64(1)
	if limit := int64(w.Points); limit > 0 && limit < points {
		merged = (points + limit - 1) / limit
		points = (points + merged - 1) / merged
	}
	return read(rings, step, slotOf(now, step)-points*merged, points, merged)
}

// read returns the given number of points, starting at the slot first. Each point is the mean of merged consecutive slots.
func read(rings *[metrics]ring, step time.Duration, first, points, merged int64) Series {
	out := Series{Start: time.Unix(first*int64(step/time.Second), 0).UTC(), Step: time.Duration(merged) * step, Values: map[string]Values{}}
	for m := range metrics {
		values := make(Values, points)
		for i := range points {
			values[i] = rings[m].mean(first+i*merged, merged)
		}
		if slices.ContainsFunc(values, func(v float32) bool { return !IsGap(v) }) {
			out.Values[m.String()] = values
		}
	}
	return out
}

// Contents is the serializable form of a History.
type Contents struct {
	Steps, Minutes Series
}

// Newest returns the start of the last Step.
func (c Contents) Newest() time.Time {
	return c.Steps.Start.Add(time.Duration(c.Steps.points()-1) * Step)
}

func (s Series) points() (n int) {
	for _, values := range s.Values {
		n = max(n, len(values))
	}
	return n
}

// Contents returns a copy of the samples.
func (h *History) Contents() Contents {
	all := func(rings *[metrics]ring, step time.Duration) Series {
		held := int64(rings[0].held)
		return read(rings, step, rings[0].newest-held+1, held, 1)
	}
	return Contents{Steps: all(&h.steps, Step), Minutes: all(&h.minutes, time.Minute)}
}

// Load fills a history that is empty, or ends before them, with saved samples, as many as it has room for.
func (h *History) Load(c Contents) {
	load(&h.steps, Step, c.Steps)
	load(&h.minutes, time.Minute, c.Minutes)
}

func load(rings *[metrics]ring, step time.Duration, s Series) {
	points := s.points()
	first := slotOf(s.Start, step)
	for m := range metrics {
		values := s.Values[m.String()]
		for i := range points { // fill absent metrics with gaps, so all buffers cover the same time
			v := Gap()
			if i < len(values) {
				v = values[i]
			}
			rings[m].put(first+int64(i), v)
		}
	}
}

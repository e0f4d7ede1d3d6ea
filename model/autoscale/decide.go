package autoscale

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/model"
)

// Lag is how long a change in load distribution takes to show in the samples of all instances. A sample covers ten seconds, can
// be ten seconds old before the next one is taken, and must then reach the leader.
const Lag = 25 * time.Second

// Input holds the data from which the autoscaler decides a group's count.
type Input struct {
	// Policy must be valid.
	Policy *model.ScalingPolicy
	// Count is the group's count, and Ready how many of its instances take load.
	Count, Ready int
	// Readings has an entry for each of the policy's metrics.
	Readings []Reading
	Now      time.Time
}

// Decision is the count that a group should have now.
type Decision struct {
	Count int
	// Wanted is the count that the metrics call for, before stabilization windows, rate limits and min/max bounds are applied.
	// Min is the minimum count that currently applies.
	Wanted, Min int
	// Reasons lists first why this count is recommended, and then what limits the change.
	Reasons []string
	Metrics []*MetricStatus
}

func (d *Decision) because(format string, args ...any) {
	d.Reasons = append(d.Reasons, fmt.Sprintf(format, args...))
}

// Decide returns the count that the group should have, and remembers what the metrics called for. It learns from
// the next Input whether the count was changed.
func (h *History) Decide(in Input) *Decision {
	h.observe(in)
	d := &Decision{Min: Minimum(in.Policy, in.Now)}
	d.consult(in)
	d.bound(in)
	doubt := d.doubt()
	if doubt != nil && doubt.Value == nil {
		h.recommend(max(d.Count, in.Count), in.Now) // the missing metric might have needed the current count
	} else {
		h.recommend(d.Count, in.Now)
	}
	switch {
	case d.Count > max(in.Count, d.Min):
		h.pace(d, in, UpPace(in.Policy), "up")
	case d.Count >= in.Count:
	case doubt != nil:
		d.Count = in.Count
		d.because("the count does not fall while %s lacks readings", doubt.Label())
		if caveat := doubt.Caveat(); !strings.Contains(d.Reasons[0], caveat) {
			d.because("%s", caveat)
		}
	default:
		h.pace(d, in, DownPace(in.Policy), "down")
		if d.Count < in.Count && len(d.Metrics) > 0 && h.changedSince(in.Now.Add(-Lag)) {
			d.Count = in.Count
			d.because("the readings do not show the last change yet")
		}
	}
	d.Count = min(max(d.Count, d.Min), int(in.Policy.Max))
	return d
}

// consult sets Wanted to the highest count that a metric calls for.
func (d *Decision) consult(in Input) {
	var highest *MetricStatus
	for _, r := range in.Readings {
		m := assess(in, r)
		// A running instance always uses some CPU and memory, so without this special case those metrics would never allow scaling to zero.
		if d.Min == 0 && SourceOf(r.Metric) == FromTasks && m.Value != nil && m.Wanted == 1 {
			m.Wanted = 0
		}
		d.Metrics = append(d.Metrics, m)
		if m.Value != nil && (highest == nil || m.Wanted > highest.Wanted) {
			highest = m
		}
	}
	switch {
	case highest != nil:
		d.Wanted = highest.Wanted
		d.because("%s", highest)
	case len(d.Metrics) > 0:
		d.Wanted = in.Count
		d.because("%s", d.Metrics[0])
	}
}

// bound sets Count to Wanted, clamped to the minimum and maximum.
func (d *Decision) bound(in Input) {
	d.Count = min(max(d.Wanted, d.Min), int(in.Policy.Max))
	schedule := Scheduled(in.Policy, in.Now)
	switch {
	case d.Wanted > d.Count:
		d.because("max is %d", d.Count)
	case d.Wanted == d.Count && len(d.Metrics) > 0:
	case schedule != nil:
		d.because("the schedule from %s to %s asks for at least %d", schedule.From, schedule.To, d.Min)
	case len(d.Metrics) == 0:
		d.because("no schedule is in force, and min is %d", d.Min)
	default:
		d.because("min is %d", d.Min)
	}
}

// doubt returns a metric whose true value may be higher than its reading, or nil. It prefers a metric that has no reading at all.
func (d *Decision) doubt() *MetricStatus {
	i := slices.IndexFunc(d.Metrics, func(m *MetricStatus) bool { return m.Value == nil })
	if i < 0 {
		i = slices.IndexFunc(d.Metrics, func(m *MetricStatus) bool { return m.Problem != "" || m.Missing+m.Starting > 0 })
	}
	if i < 0 {
		return nil
	}
	return d.Metrics[i]
}

// pace applies the stabilization window and the rate limits for the direction of the change.
func (h *History) pace(d *Decision, in Input, pace model.ScalingPace, direction string) {
	if pace.Select == model.SelectDisabled {
		d.Count = in.Count
		d.because("scaling %s is disabled", direction)
		return
	}
	if stable, obstacle := h.stabilize(d.Count, pace.Window, in.Now); stable != d.Count {
		d.Count = stable
		left := obstacle.at.Add(pace.Window).Sub(in.Now).Round(time.Second)
		d.because("the %s window of %s holds the count at %d for another %s", direction, model.FormatDuration(pace.Window), stable, model.FormatDuration(left))
		if obstacle.assumed {
			d.because("the window began anew with this leader, this policy or the end of an idle time")
		}
	}
	sign := 1
	if d.Count < in.Count {
		sign = -1
	}
	if step := h.allowed(pace, sign, in.Now); step < distance(d.Count, in.Count) {
		d.Count = in.Count + sign*step
		d.because("the %s limit allows %d for now", direction, d.Count)
	}
}

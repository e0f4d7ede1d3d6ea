package autoscale

import (
	"slices"
	"time"

	"github.com/steppe-project/steppe/model"
)

// maxPause is the longest gap between two decisions before the history is reset. After a longer gap, such as a clock jump, the
// readings in between are unknown.
const maxPause = time.Minute

// History holds a group's recent scaling recommendations and count changes. It is not part of the replicated state.
type History struct {
	count           int
	decided         time.Time
	recommendations []recommendation // oldest first
	changes         []change         // oldest first
}

// recommendation is a count that was called for, most recently at the given time.
type recommendation struct {
	count int
	at    time.Time
	// assumed is set for the count that the group had when the history began.
	assumed bool
}

// change is a change of the group's count, whether or not the autoscaler made it.
type change struct {
	from int
	at   time.Time
}

// NewHistory returns the history for a group that the autoscaler has not tracked yet. It is seeded from the group's scaling
// events, newest first, so that rate limits still apply after a change of leader.
func NewHistory(events []*model.ScalingEvent) *History {
	h := &History{}
	for _, e := range slices.Backward(events) {
		if e.Count != nil && *e.Count != e.PreviousCount {
			h.changes = append(h.changes, change{from: int(e.PreviousCount), at: time.Unix(0, int64(e.Time))})
		}
	}
	return h
}

// observe records the group's current count, and drops entries that are too old to matter to the policy.
func (h *History) observe(in Input) {
	if !h.decided.IsZero() && in.Count != h.count {
		h.changes = append(h.changes, change{from: h.count, at: in.Now})
	}
	if in.Now.Sub(h.decided).Abs() > maxPause {
		h.recommendations = []recommendation{{count: in.Count, at: in.Now, assumed: true}}
	} else if in.Count > h.count { // a count raised by an operator is also kept for a full window
		h.recommend(in.Count, in.Now)
	}
	h.count = in.Count
	h.decided = in.Now
	window := max(UpPace(in.Policy).Window, DownPace(in.Policy).Window)
	period := max(longestPeriod(in.Policy), Lag)
	h.recommendations = slices.DeleteFunc(h.recommendations, func(r recommendation) bool { return in.Now.Sub(r.at) >= window })
	h.changes = slices.DeleteFunc(h.changes, func(c change) bool { return in.Now.Sub(c.at).Abs() >= period })
}

func (h *History) recommend(count int, now time.Time) {
	if last := len(h.recommendations) - 1; last >= 0 && h.recommendations[last].count == count {
		h.recommendations = h.recommendations[:last]
	}
	h.recommendations = append(h.recommendations, recommendation{count: count, at: now})
}

// stabilize moves from the current count toward wanted, as far as all recommendations within the window agree. If it stops
// short of wanted, it also returns the recommendation that must expire before the next step.
func (h *History) stabilize(wanted int, window time.Duration, now time.Time) (int, recommendation) {
	low, high := min(h.count, wanted), max(h.count, wanted)
	stable := wanted
	var obstacle recommendation
	for _, r := range h.recommendations {
		count := min(max(r.count, low), high)
		if now.Sub(r.at) < window && count != wanted && distance(count, h.count) <= distance(stable, h.count) {
			stable = count
			obstacle = r
		}
	}
	return stable, obstacle
}

func distance(a, b int) int { return max(a-b, b-a) }

// countAt returns the count that the group had at a time.
func (h *History) countAt(t time.Time) int {
	for _, c := range h.changes {
		if c.at.After(t) {
			return c.from
		}
	}
	return h.count
}

// changedSince reports whether the count has changed after a time.
func (h *History) changedSince(t time.Time) bool {
	return len(h.changes) > 0 && h.changes[len(h.changes)-1].at.After(t)
}

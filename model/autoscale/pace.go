package autoscale

import (
	"slices"
	"time"

	"github.com/steppe-project/steppe/model"
)

const defaultPeriod = 15 * time.Second

var (
	defaultUp   = []*model.ScalingLimit{{Percent: 100, Per: defaultPeriod}, {Instances: 4, Per: defaultPeriod}}
	defaultDown = []*model.ScalingLimit{{Percent: 100, Per: defaultPeriod}}
)

// UpPace returns how fast a policy lets the count rise, with the defaults filled in.
func UpPace(p *model.ScalingPolicy) model.ScalingPace { return withDefaults(p.Up, 0, defaultUp) }

// DownPace returns how fast a policy lets the count fall, with the defaults filled in.
func DownPace(p *model.ScalingPolicy) model.ScalingPace {
	return withDefaults(p.Down, model.DefaultDownWindow, defaultDown)
}

func withDefaults(given *model.ScalingPace, window time.Duration, limits []*model.ScalingLimit) model.ScalingPace {
	pace := model.ScalingPace{Window: window, Tolerance: model.DefaultTolerance}
	if given != nil {
		pace = *given
	}
	if len(pace.Limits) == 0 {
		pace.Limits = limits
	}
	return pace
}

// allowed returns by how many instances the count may change now. sign is 1 for up and -1 for down.
func (h *History) allowed(pace model.ScalingPace, sign int, now time.Time) int {
	if pace.Select == model.SelectDisabled {
		return 0
	}
	var steps []int
	for _, limit := range pace.Limits {
		start := h.countAt(now.Add(-limit.Per))
		step := limit.Instances
		if limit.Percent != 0 {
			step = max(1, (start*limit.Percent+99)/100) // at least 1, or a group with zero instances could never grow
		}
		steps = append(steps, max(0, step-sign*(h.count-start)))
	}
	if pace.Select == model.SelectMin {
		return slices.Min(steps)
	}
	return slices.Max(steps)
}

// longestPeriod returns the longest time window among a policy's rate limits.
func longestPeriod(p *model.ScalingPolicy) time.Duration {
	var longest time.Duration
	for _, limit := range slices.Concat(UpPace(p).Limits, DownPace(p).Limits) {
		longest = max(longest, limit.Per)
	}
	return longest
}

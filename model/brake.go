package model

import (
	"time"
)

// Defaults of model.MassLossConfig, for the brake on replacing what nodes ran
// that vanish together.
const (
	BrakeThreshold = 0.3
	BrakeMinNodes  = 3
	// BrakeRate is six nodes a minute: one in ten seconds.
	BrakeRate = 6
)

// releasedFor is how long a release holds: what vanished with the others may come to notice
// later.
const releasedFor = 10 * time.Minute

// BrakeReleasedUntil is until when the last release of the brake counts; zero when there was none.
func BrakeReleasedUntil(m MassLossConfig) time.Time {
	if m.ReleasedAt == 0 {
		return time.Time{}
	}
	return time.Unix(0, m.ReleasedAt).Add(releasedFor)
}

// BrakeSettings are m with its defaults.
func BrakeSettings(m MassLossConfig) MassLossConfig {
	if m.Threshold <= 0 {
		m.Threshold = BrakeThreshold
	}
	if m.MinNodes <= 0 {
		m.MinNodes = BrakeMinNodes
	}
	if m.Rate == 0 {
		m.Rate = BrakeRate
	}
	return m
}

// IsMassLoss tells whether so many of all nodes are enough to put the brake on. m
// has its defaults.
func IsMassLoss(m MassLossConfig, vanished, all int) bool {
	return vanished >= m.MinNodes && float64(vanished) >= m.Threshold*float64(all)
}

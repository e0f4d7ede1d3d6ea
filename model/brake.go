package model

import (
	"cmp"
	"time"
)

// Defaults of MassLossConfig. The brake slows the replacement of allocations when many nodes vanish
// together.
const (
	BrakeThreshold = 0.3
	BrakeMinNodes  = 3
	// BrakeRate is the default number of nodes that are marked down per minute when many vanish together.
	BrakeRate = 6
)

// brakeReleaseTime is how long the mass-loss brake (the rate limit on marking nodes down) stays off after an operator releases
// it. It must last a while, since the leader may notice some of the vanished nodes only later.
const brakeReleaseTime = 10 * time.Minute

// BrakeReleasedUntil returns the time until which an operator has turned off the mass-loss brake, which limits how fast nodes
// are marked down when many vanish together. It returns zero if no operator ever did.
func BrakeReleasedUntil(m MassLossConfig) time.Time {
	if m.ReleasedAt == 0 {
		return time.Time{}
	}
	return time.Unix(0, m.ReleasedAt).Add(brakeReleaseTime)
}

// BrakeSettings returns m with its defaults filled in.
func BrakeSettings(m MassLossConfig) MassLossConfig {
	if m.Threshold <= 0 {
		m.Threshold = BrakeThreshold
	}
	if m.MinNodes <= 0 {
		m.MinNodes = BrakeMinNodes
	}
	m.Rate = cmp.Or(m.Rate, BrakeRate)
	return m
}

// IsMassLoss reports whether enough nodes have vanished to engage the brake that slows the replacement of their
// allocations. m must come from BrakeSettings.
func IsMassLoss(m MassLossConfig, vanished, all int) bool {
	return vanished >= m.MinNodes && float64(vanished) >= m.Threshold*float64(all)
}

package model

// Defaults of RebalanceConfig.
const (
	DefaultRebalanceMoves = 10
	// DefaultRebalanceGain is the default score improvement that justifies a move. It is a tenth of the score range for jobs
	// without affinities or spreads, and corresponds to a difference of about a sixth in node utilization.
	DefaultRebalanceGain = 0.1
)

// Limits of RebalanceConfig.
const (
	MaxRebalanceMoves = 10_000
	MaxRebalanceGain  = 10.0
)

// TriggerRebalance marks evaluations that decide on rebalancing moves.
const TriggerRebalance = "rebalance"

// maxCountedMoves limits how far back an instance's moves are counted.
const maxCountedMoves = 8

// WithDefaults returns c with its defaults filled in. c may be nil.
func (c *RebalanceConfig) WithDefaults() RebalanceConfig {
	var out RebalanceConfig
	if c != nil {
		out = *c
	}
	if out.MaxMoves <= 0 {
		out.MaxMoves = DefaultRebalanceMoves
	}
	if out.MinGain <= 0 {
		out.MinGain = DefaultRebalanceGain
	}
	return out
}

// Check refuses settings outside the limits.
func (c *RebalanceConfig) Check() error {
	switch {
	case c == nil:
	case c.MaxMoves < 0 || c.MaxMoves > MaxRebalanceMoves:
		return Errorf(CodeInvalid, "invalid Rebalance.MaxMoves %d: it is how many instances may move a minute, from 0 (the default, %d) to %d",
			c.MaxMoves, DefaultRebalanceMoves, MaxRebalanceMoves)
	case !(c.MinGain >= 0 && c.MinGain <= MaxRebalanceGain):
		return Errorf(CodeInvalid, "invalid Rebalance.MinGain %v: it is by how much the score must be better, from 0 (the default, %v) to %v",
			c.MinGain, DefaultRebalanceGain, MaxRebalanceGain)
	}
	return nil
}

// Rebalancing reports whether an allocation was asked to move if there is a better node for it.
func (a *Allocation) Rebalancing() bool {
	return a.Migrating() && a.DesiredTransition.Rebalance != nil && *a.DesiredTransition.Rebalance
}

// RebalanceGain returns how much better another node must score for the allocation to move there. c
// must come from WithDefaults.
//
// The required gain doubles with each recorded earlier move. Scores are bounded, so rebalancing eventually stops. With a fixed
// gain it might not, because a move that improves one job's score can lower another's.
func RebalanceGain(c RebalanceConfig, a *Allocation, alloc func(id string) *Allocation) float64 {
	gain := c.MinGain
	for range maxCountedMoves {
		if a.PreviousAllocation == "" {
			break
		}
		if a = alloc(a.PreviousAllocation); a == nil || !a.Rebalancing() {
			break
		}
		gain *= 2
	}
	return gain
}

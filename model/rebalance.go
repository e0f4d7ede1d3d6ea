// This file holds the rules of moving running services to better nodes that the
// scheduler and who asks it go by. It is part of the model: pure.
//
//	asked to move ──evaluation──► a node that is better by Gain?  yes: replaced there
//	                                                              no:  runs on, called off
//
// Invariant: each move of an instance doubles what the next one must gain, and scores are
// bounded: so moving ends, whatever the scores are.
//
// Example:
//
//	set := WithDefaults(cfg.Rebalance)
//	if set.Enabled && after-before >= RebalanceGain(set, a, state.Alloc) { ... }

package model

// Defaults of model.RebalanceConfig.
const (
	DefaultRebalanceMoves = 10
	// DefaultRebalanceGain is a tenth of what scores differ by at most without preferences: about what
	// an instance gains on a node that is a sixth fuller, or emptier.
	DefaultRebalanceGain = 0.1
)

// Limits of what may be set.
const (
	MaxRebalanceMoves = 10_000
	MaxRebalanceGain  = 10.0
)

// TriggerRebalance is model.Evaluation.TriggeredBy of those that decide on moves.
const TriggerRebalance = "rebalance"

// maxMoves bounds how far back an instance's moves are counted.
const maxMoves = 8

// WithDefaults are c with its defaults; c may be nil.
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

// Check refuses settings that mean nothing.
func (c *RebalanceConfig) Check() error {
	switch {
	case c == nil:
	case c.MaxMoves < 0 || c.MaxMoves > MaxRebalanceMoves:
		return Errorf(CodeInvalid, "invalid Rebalance.MaxMoves %d: it is how many instances may move a minute, from 0 (the default, %d) to %d", c.MaxMoves, DefaultRebalanceMoves, MaxRebalanceMoves)
	case !(c.MinGain >= 0 && c.MinGain <= MaxRebalanceGain):
		return Errorf(CodeInvalid, "invalid Rebalance.MinGain %v: it is by how much the score must be better, from 0 (the default, %v) to %v", c.MinGain, DefaultRebalanceGain, MaxRebalanceGain)
	}
	return nil
}

// Rebalancing tells whether an allocation was asked to move if there is a better node for it.
func (a *Allocation) Rebalancing() bool {
	return a.Migrating() && a.DesiredTransition.Rebalance != nil && *a.DesiredTransition.Rebalance
}

// RebalanceGain is by how much the score of another node must be better for an instance to move
// there: it doubles with every move that brought it where it is, as far as the state
// remembers them. c has its defaults.
//
// The doubling makes rebalancing end. Scores of different jobs have no common sum that
// every move raises.
func RebalanceGain(c RebalanceConfig, a *Allocation, alloc func(id string) *Allocation) float64 {
	gain := c.MinGain
	for range maxMoves {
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

// MergeTransition is what the servers want an allocation to become after another word on it: what
// that leaves open stays. Who asks it to move, or to stay, says anew for what.
func MergeTransition(now, next DesiredTransition) DesiredTransition {
	for _, f := range []struct{ to, from **bool }{
		{&now.Migrate, &next.Migrate}, {&now.Reschedule, &next.Reschedule}, {&now.ForceReschedule, &next.ForceReschedule},
		{&now.NoShutdownDelay, &next.NoShutdownDelay}, {&now.MigrateDisablePlacement, &next.MigrateDisablePlacement},
	} {
		if *f.from != nil {
			*f.to = *f.from
		}
	}
	if next.Migrate != nil {
		now.Rebalance = next.Rebalance
	}
	return now
}

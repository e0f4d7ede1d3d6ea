// Package rebalance holds the rules of moving running services to better nodes that the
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
//	set := rebalance.Settings(cfg.Rebalance)
//	if set.Enabled && after-before >= rebalance.Gain(set, a, state.Alloc) { ... }
package rebalance

import (
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/drain"
)

// Defaults of model.RebalanceConfig.
const (
	MaxMoves = 10
	// MinGain is a tenth of what scores differ by at most without preferences: about what
	// an instance gains on a node that is a sixth fuller, or emptier.
	MinGain = 0.1
)

// Limits of what may be set.
const (
	MostMoves = 10_000
	MostGain  = 10.0
)

// Trigger is model.Evaluation.TriggeredBy of those that decide on moves.
const Trigger = "rebalance"

// maxMoves bounds how far back an instance's moves are counted.
const maxMoves = 8

// Settings are c with its defaults; c may be nil.
func Settings(c *model.RebalanceConfig) model.RebalanceConfig {
	var out model.RebalanceConfig
	if c != nil {
		out = *c
	}
	if out.MaxMoves <= 0 {
		out.MaxMoves = MaxMoves
	}
	if out.MinGain <= 0 {
		out.MinGain = MinGain
	}
	return out
}

// Check refuses settings that mean nothing.
func Check(c *model.RebalanceConfig) error {
	switch {
	case c == nil:
	case c.MaxMoves < 0 || c.MaxMoves > MostMoves:
		return model.Errorf(model.CodeInvalid, "invalid Rebalance.MaxMoves %d: it is how many instances may move a minute, from 0 (the default, %d) to %d", c.MaxMoves, MaxMoves, MostMoves)
	case !(c.MinGain >= 0 && c.MinGain <= MostGain):
		return model.Errorf(model.CodeInvalid, "invalid Rebalance.MinGain %v: it is by how much the score must be better, from 0 (the default, %v) to %v", c.MinGain, MinGain, MostGain)
	}
	return nil
}

// Asked tells whether an allocation was asked to move if there is a better node for it.
func Asked(a *model.Allocation) bool {
	return drain.Moving(a) && a.DesiredTransition.Rebalance != nil && *a.DesiredTransition.Rebalance
}

// Gain is by how much the score of another node must be better for an instance to move
// there: it doubles with every move that brought it where it is, as far as the state
// remembers them. c has its defaults.
//
// The doubling makes rebalancing end. Scores of different jobs have no common sum that
// every move raises.
func Gain(c model.RebalanceConfig, a *model.Allocation, alloc func(id string) *model.Allocation) float64 {
	gain := c.MinGain
	for range maxMoves {
		if a.PreviousAllocation == "" {
			break
		}
		if a = alloc(a.PreviousAllocation); a == nil || !Asked(a) {
			break
		}
		gain *= 2
	}
	return gain
}

// Want is what the servers want an allocation to become after another word on it: what
// that leaves open stays. Who asks it to move, or to stay, says anew for what.
func Want(now, next model.DesiredTransition) model.DesiredTransition {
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

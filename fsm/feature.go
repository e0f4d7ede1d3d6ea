package fsm

import (
	"fmt"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/feature"
)

// levelRequirer is implemented by commands whose required feature level depends on their content.
type levelRequirer interface{ needs() feature.Level }

// needs returns the feature level that the configured settings require.
func (c *AutopilotConfig) needs() feature.Level { return c.Config.FeatureLevel() }
func (c *SchedulerConfig) needs() feature.Level { return c.Config.FeatureLevel() }

// needs returns the highest level that a transition requires. Optional moves need Rebalancing.
func (c *TransitionAllocs) needs() feature.Level {
	need := feature.Base
	for i := range c.Transitions {
		need = max(need, (&c.Transitions[i].Transition).FeatureLevel())
	}
	return need
}

// needs returns feature.Stacks for new texts, which older servers would skip.
func (c *UpdateAlerts) needs() feature.Level {
	if len(c.Reword) > 0 {
		return feature.Stacks
	}
	return feature.Base
}

// needs returns the feature level that the job's specification requires.
func (c *RegisterJob) needs() feature.Level {
	if c.KeepScaled {
		return max(c.Job.FeatureLevel(), feature.Counts)
	}
	return c.Job.FeatureLevel()
}

// needs returns feature.Autoscaling if the command has a precondition that older servers would ignore.
func (c *ScaleJob) needs() feature.Level {
	if c.IfCount != nil {
		return feature.Autoscaling
	}
	return feature.Base
}

// needs returns feature.Copies for a volume with fields that older servers would drop.
func (c *PutVolume) needs() feature.Level {
	if v := &c.Volume; v.Policy != nil || v.SizeMB != 0 || v.Epoch != 0 || v.Closed != "" {
		return feature.Copies
	}
	return feature.Base
}

// needs returns feature.Copies for a drain that moves volumes.
func (c *NodeDrain) needs() feature.Level {
	if c.Spec != nil && c.Spec.MoveVolumes {
		return feature.Copies
	}
	return feature.Base
}

// needs returns feature.RSAKeys for an RSA key.
func (c *SigningKey) needs() feature.Level {
	if c.Key != nil && c.Key.Algorithm == model.SigningRS256 {
		return feature.RSAKeys
	}
	return feature.Base
}

// needs returns the feature level that the plan requires.
func (c *ApplyPlan) needs() feature.Level { return c.Plan.FeatureLevel() }

// Needs returns the feature level that a command requires. Callers check it before they propose the command.
func Needs(b Body) feature.Level {
	need := kinds[KindOf(b)].level
	if n, ok := b.(levelRequirer); ok {
		need = max(need, n.needs())
	}
	return need
}

// gate refuses a command that needs a higher feature level than the cluster has activated. A FeatureLevel command is checked
// against the level that it activates; otherwise no cluster could activate its first level.
func (x *tx) gate(kind Kind, cmd command) error {
	need := kinds[kind].level
	have := x.FeatureLevel()
	if n, ok := cmd.(levelRequirer); ok {
		need = max(need, n.needs())
	}
	if c, ok := cmd.(*FeatureLevel); ok {
		have = max(have, c.Level)
	}
	return Gate(need, have)
}

// Gate returns an error if the required feature level is above the cluster's.
func Gate(need, have feature.Level) error {
	if need <= have {
		return nil
	}
	return model.Errorf(model.CodeConflict,
		"this needs feature level %d, and the cluster is at %d: it is activated when all servers understand it; see steppe operator feature list", need, have)
}

// checkSupported returns a FatalError if this binary does not know the command, or the feature level that it activates.
func (f *FSM) checkSupported(index uint64, c *Command) error {
	if _, ok := kinds[c.Kind]; !ok {
		return &FatalError{fmt.Sprintf("log entry %d has a command of kind %d, which a newer version of steppe wrote: upgrade this server", index, c.Kind)}
	}
	if c.Kind != KindFeatureLevel {
		return nil
	}
	var level FeatureLevel
	if err := decodeBody(&level, c.Body); err != nil || level.Level <= f.understands {
		return nil // a damaged body fails later, like that of any command
	}
	return &FatalError{fmt.Sprintf("log entry %d activates feature level %d, and this binary understands up to %d: upgrade this server",
		index, level.Level, f.understands)}
}

// FeatureLevel activates a feature level, and with it all lower ones. It fails with conflict if the cluster has
// already reached it. No value.
type FeatureLevel struct{ Level feature.Level }

func (c *FeatureLevel) apply(x *tx) (result, error) {
	now := x.FeatureLevel()
	if c.Level <= now {
		return nil, model.Errorf(model.CodeConflict, "the cluster is at feature level %d: levels are never taken back", now)
	}
	next := &feature.Active{Level: c.Level, ActivatedAt: x.time, CreateIndex: x.index, ModifyIndex: x.index}
	if before := x.Feature(); before != nil {
		next.CreateIndex = before.CreateIndex
	}
	x.Put(next)
	if now < feature.Operators || now < feature.Gates && x.FeatureLevel() >= feature.Gates {
		x.bindAll()
	}
	x.migrateToGates(now)
	return nil, nil
}

package fsm

import (
	"fmt"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/feature"
)

// newest is implemented by the commands that the previous release does not know, or would apply differently.
type newest interface{ needsNewestLevel() bool }

// CheckLevel refuses a command that needs the newest feature level before that is active. Callers check it before they propose
// the command, because a server of the previous release would stop at it.
func CheckLevel(snap *state.Snapshot, cmd any) error {
	if n, ok := cmd.(newest); ok && n.needsNewestLevel() {
		return RequireNewest(snap)
	}
	return nil
}

// RequireNewest returns an error unless the newest feature level is active.
func RequireNewest(snap *state.Snapshot) error {
	if snap.FeatureLevel() >= feature.Newest {
		return nil
	}
	return model.Errorf(model.CodeConflict,
		"this needs feature level %d, and the cluster is at %d: finish the upgrade first; steppe operator feature list says what it waits for",
		feature.Newest, snap.FeatureLevel())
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
	x.putLevel(c.Level)
	brings := func(r rule) bool { return now < since[r] && x.follows(r) }
	if brings(riseBindsPods) || brings(riseIdentifiesNamespaces) {
		x.bindAll()
	}
	if brings(riseIdentifiesNamespaces) {
		x.grantReadCrashes()
		x.identifyAll()
	}
	return nil, nil
}

// LowerLevel returns the cluster to the level of the previous release. No value.
type LowerLevel struct{ Level feature.Level }

func (*LowerLevel) needsNewestLevel() bool { return true }

func (c *LowerLevel) apply(x *tx) (result, error) {
	x.putLevel(c.Level)
	return nil, nil
}

func (x *tx) putLevel(level feature.Level) {
	next := &feature.Active{Level: level, ActivatedAt: x.time, CreateIndex: x.index, ModifyIndex: x.index}
	if before := x.Feature(); before != nil {
		next.CreateIndex = before.CreateIndex
	}
	x.Put(next)
}

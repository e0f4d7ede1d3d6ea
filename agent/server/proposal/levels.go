package proposal

import (
	"context"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model/feature"
)

// Levels returns the feature level to which the first use of a new feature may raise the cluster. If it is nil, nothing may.
type Levels func() feature.Level

// Usable returns the level up to which a user's request may need features.
func (l Levels) Usable(snap *state.Snapshot) feature.Level {
	if l == nil || snap.FeatureLevel() == feature.Newest {
		return snap.FeatureLevel()
	}
	return max(l(), snap.FeatureLevel())
}

// Use raises the level if a user's command, which has passed its checks, is the first to need that. It returns what to tell the user.
func (l Levels) Use(ctx context.Context, w Writer, body fsm.Body) (notice []string, err error) {
	if w.Store.Snapshot().FeatureLevel() == feature.Newest {
		return nil, nil
	}
	return l.Raise(ctx, w, fsm.Needs(body))
}

// Raise is Use for a level. It does nothing for one that is active, and refuses one that is not usable.
func (l Levels) Raise(ctx context.Context, w Writer, level feature.Level) (notice []string, err error) {
	snap := w.Store.Snapshot()
	if level <= snap.FeatureLevel() || level > l.Usable(snap) {
		return nil, fsm.Gate(level, snap.FeatureLevel())
	}
	_, err = w.Propose(ctx, "", &fsm.FeatureLevel{Level: level})
	if err != nil && w.Store.Snapshot().FeatureLevel() < level { // otherwise another request was first
		return nil, err
	}
	return []string{feature.RiseNotice(level)}, nil
}

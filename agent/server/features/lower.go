package features

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/migrate"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/feature"
)

// forgetTimeout bounds the wait for one server. Its snapshot goes on, so a second request may find it done.
const forgetTimeout = 30 * time.Second

// catchUpPause is how often a server looks whether it has applied the entry that lowers the level.
const catchUpPause = 20 * time.Millisecond

// Lower takes the cluster back to the previous release's level, and then has each server forget the entries that this release could
// not read. It may be repeated.
func (h *Handlers) Lower(ctx context.Context, r *msg.FeatureLowerRequest) (*msg.FeatureLowerResponse, error) {
	if _, err := h.cfg.Host.ReadIndex(ctx); err != nil {
		return nil, err
	}
	back := new(migrate.Return)
	if snap := h.cfg.Store.Snapshot(); snap.FeatureLevel() > feature.Previous {
		var err error
		if back, err = migrate.Back(snap); err != nil {
			return nil, err
		}
	}
	out := &msg.FeatureLowerResponse{Level: int(feature.Previous), Drops: back.Drops, Opens: back.Opens}
	if r.DryRun {
		return out, nil
	}
	servers := h.cfg.Servers()
	if len(feature.Held(servers)) == 0 {
		return nil, model.Errorf(model.CodeConflict, "the feature level would rise again at once: use steppe upgrade -back, "+
			`or first restart the servers with feature_activation = "manual"`)
	}
	if len(back.Commands) > 0 {
		if err := h.commit(ctx, back.Commands); err != nil {
			return nil, err
		}
		h.cfg.Logger.Info("lowered the feature level", "level", out.Level)
	}
	out.Index = h.cfg.Store.Snapshot().Feature().ModifyIndex
	for _, s := range servers {
		if !s.Member || s.Understands == feature.Previous { // that one has gone back already
			continue
		}
		soon, cancel := context.WithTimeout(ctx, forgetTimeout)
		_, err := msg.FeatureForget.Call(soon, h.cfg.Reach(s.ID), &out.WriteMeta)
		cancel()
		if err != nil {
			out.Unready = append(out.Unready, fmt.Sprintf("%s: %v", cmp.Or(s.Name, s.ID), err))
		}
	}
	return out, nil
}

// Forget makes this server's data readable for the previous release, which stops at any entry of the newest level. It waits for
// an index, from which on the cluster must be at the previous level, and replaces the log up to there by a snapshot.
func (h *Handlers) Forget(ctx context.Context, index uint64) error {
	for h.cfg.Store.Snapshot().Index() < index {
		if !wake.Sleep(ctx, catchUpPause) {
			return ctx.Err()
		}
	}
	snap := h.cfg.Store.Snapshot()
	if snap.FeatureLevel() != feature.Previous {
		return model.Errorf(model.CodeConflict, "the cluster is at feature level %d, which the previous version cannot read", snap.FeatureLevel())
	}
	return h.cfg.Host.CutLog(ctx, snap.Feature().ModifyIndex)
}

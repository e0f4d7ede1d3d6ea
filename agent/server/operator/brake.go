package operator

import (
	"context"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// brakeRelease lifts the slowdown that follows a mass loss of nodes, so that all disconnected nodes are marked down at once.
// The release is stored as a time in the scheduler configuration, so that the next leader sees it. It is rejected if no node is
// being held back, because it would then only disable the protection against a later loss.
func (h *Handlers) brakeRelease(ctx context.Context, r *msg.BrakeReleaseRequest) (*msg.CASResponse, error) {
	snap := h.cfg.Store.Snapshot()
	repeated := r.RequestID != "" && snap.Request(r.RequestID) != nil
	if !repeated && !holds(snap) {
		return nil, model.Errorf(model.CodeConflict, "the brake is not engaged: it holds no node, and nothing was changed")
	}
	return h.release(ctx, r.RequestID, *snap.SchedulerConfig())
}

// release stores config with the slowdown after a mass loss of nodes lifted. It does so only if the configuration has not
// changed since it was read.
func (h *Handlers) release(ctx context.Context, requestID string, config model.SchedulerConfiguration) (*msg.CASResponse, error) {
	config.MassLoss.ReleasedAt = h.cfg.Host.Now().UnixNano()
	out, err := h.set(ctx, requestID, &fsm.SchedulerConfig{Config: &config, CAS: true, Index: config.ModifyIndex})
	if err == nil && !out.Updated {
		err = model.Errorf(model.CodeConflict, "the scheduler configuration was changed meanwhile; try again")
	}
	return out, err
}

// holds reports whether any node is being kept as disconnected, instead of down, because many nodes were lost at once.
func holds(snap *state.Snapshot) bool {
	return seq.Any(snap.Nodes(state.Range{}), func(n *model.Node) bool { return n.Status == model.NodeStatusDisconnected })
}

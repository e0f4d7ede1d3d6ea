package admit

import (
	"context"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
)

// Limits of the user-supplied metadata of a drain.
const (
	maxDrainMeta      = 64
	maxDrainMetaBytes = 4 << 10
)

// nodeDrain starts, changes or cancels a drain. It creates no evaluations: the drainer reacts to the change.
func (h *Handlers) nodeDrain(ctx context.Context, r *msg.NodeDrainRequest) (*msg.NodeWriteResponse, error) {
	_, n, err := h.node(r.NodeID)
	if err != nil {
		return nil, err
	}
	size := 0
	for k, v := range r.Meta {
		size += len(k) + len(v)
	}
	if len(r.Meta) > maxDrainMeta || size > maxDrainMetaBytes {
		return nil, model.Errorf(model.CodeInvalid, "the metadata of a drain has at most %d keys and %d bytes", maxDrainMeta, maxDrainMetaBytes)
	}
	if r.Spec == nil && n.DrainStrategy == nil && !r.MarkEligible {
		return nil, model.Errorf(model.CodeInvalid, "node %s (%s) is not being drained", n.Name, n.ID)
	}
	begins := r.Spec != nil && n.DrainStrategy == nil
	if begins && h.cfg.CheckDrain != nil && !acceptsLoss(r) {
		if err := h.cfg.CheckDrain(ctx, n.ID); err != nil {
			return nil, err
		}
	}
	out, err := h.propose(ctx, r.RequestID, &fsm.NodeDrain{NodeID: n.ID, Spec: r.Spec, MarkEligible: r.MarkEligible, Meta: r.Meta})
	if err != nil {
		return nil, err
	}
	return &msg.NodeWriteResponse{WriteMeta: msg.WriteMeta{Index: out.Index}, NodeModifyIndex: out.Index}, nil
}

// acceptsLoss reports whether a drain goes on whatever it loses. A forced one does, which is also how Nomad's clients can say so.
func acceptsLoss(r *msg.NodeDrainRequest) bool { return r.AcceptLoss || r.Spec.Deadline < 0 }

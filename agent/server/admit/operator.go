package admit

import (
	"context"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/model"
)

// evalDelete removes evaluations. The broker must be paused, so that none is handed out meanwhile.
func (h *Handlers) evalDelete(ctx context.Context, r *msg.EvalDeleteRequest) (*msg.WriteMeta, error) {
	snap := h.cfg.Store.Snapshot()
	if !snap.SchedulerConfig().PauseEvalBroker {
		return nil, model.Errorf(model.CodeConflict,
			"eval broker is enabled: pause it first, with steppe operator scheduler set-config -pause-eval-broker=true")
	}
	for _, id := range r.IDs {
		if snap.Eval(id) == nil && !wasDone(snap, r.RequestID) {
			return nil, model.Errorf(model.CodeNotFound, "eval not found: %q; nothing was deleted", id)
		}
		for a := range snap.AllocsByEval(id) {
			if !a.Terminal() {
				return nil, model.Errorf(model.CodeConflict, "evaluation %s placed allocation %s, which has not ended; nothing was deleted", id, a.ID)
			}
		}
	}
	return h.write(ctx, r.RequestID, &fsm.DeleteEvals{IDs: r.IDs})
}

func (h *Handlers) signingKeyDelete(ctx context.Context, r *msg.NameRequest) (*msg.WriteMeta, error) {
	return h.write(ctx, r.RequestID, &fsm.DeleteSigningKey{KeyID: r.Name})
}

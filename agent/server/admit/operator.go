package admit

import (
	"cmp"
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

func (h *Handlers) schedulerSet(ctx context.Context, r *msg.SchedulerConfigRequest) (*msg.CASResponse, error) {
	config := r.Config
	config.RestoreHold = h.cfg.Store.Snapshot().SchedulerConfig().RestoreHold // not a user setting; only the release of a snapshot clears it
	config.SchedulerAlgorithm = cmp.Or(config.SchedulerAlgorithm, model.AlgorithmBinpack)
	if a := config.SchedulerAlgorithm; a != model.AlgorithmBinpack && a != model.AlgorithmSpread {
		return nil, model.Errorf(model.CodeInvalid, "invalid scheduler algorithm: %q; use %q or %q", a,
			model.AlgorithmBinpack, model.AlgorithmSpread)
	}
	if err := cmp.Or(checkMassLoss(config.MassLoss), config.Rebalance.Check()); err != nil {
		return nil, err
	}
	out, err := h.propose(ctx, r.RequestID, &fsm.SchedulerConfig{Config: &config, CAS: r.CAS, Index: r.Config.ModifyIndex})
	if err != nil {
		return nil, err
	}
	return &msg.CASResponse{WriteMeta: msg.WriteMeta{Index: out.Index}, Updated: out.Value.(*fsm.ConfigResult).Updated}, nil
}

// checkMassLoss validates the settings that slow rescheduling when many nodes are lost at once.
func checkMassLoss(m model.MassLossConfig) error {
	switch {
	case m.Threshold < 0 || m.Threshold > 1:
		return model.Errorf(model.CodeInvalid, "invalid MassLoss.Threshold %v: it is a share of the nodes, from 0 (the default) to 1", m.Threshold)
	case m.MinNodes < 0:
		return model.Errorf(model.CodeInvalid, "invalid MassLoss.MinNodes %d: 0 means the default", m.MinNodes)
	case m.Rate > 60_000:
		return model.Errorf(model.CodeInvalid, "invalid MassLoss.Rate %d: at most 60000 nodes a minute", m.Rate)
	}
	return nil
}

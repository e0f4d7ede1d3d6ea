package whatif

import (
	"context"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/schedule/fleet"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/insight"
	"github.com/steppe-project/steppe/sched"
	"github.com/steppe-project/steppe/sched/rebalance"
)

// rebalance tells which instances would move to better nodes, even if rebalancing is disabled.
func (h *Handlers) rebalance(ctx context.Context, r *msg.RebalanceRequest) (*msg.RebalanceResponse, error) {
	basis, meta, leave, err := h.enter(ctx, r.Stale)
	if err != nil {
		return nil, err
	}
	defer leave()
	resp := &msg.RebalanceResponse{QueryMeta: meta, Rebalancing: Rebalance(ctx, basis, h.cfg.Now())}
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	return resp, nil
}

// Rebalance lists the moves for a state. The list is incomplete if ctx ends. A thousand groups on
// 10,000 nodes take seconds.
func Rebalance(ctx context.Context, basis *fleet.Basis, now time.Time) *insight.Rebalancing {
	config := basis.Snapshot.SchedulerConfig()
	set := config.Rebalance.WithDefaults()
	s := rebalance.NewSearch(basis, func(j *model.Job) sched.Env {
		return basis.Env(&model.Evaluation{ID: model.TriggerRebalance, Namespace: j.Namespace, JobID: j.ID}, now)
	}, now)
	moves, done := s.All(func(yield func(*model.Job) bool) {
		for job := range basis.Snapshot.Jobs(state.Range{}) {
			if ctx.Err() != nil || !yield(job) {
				return
			}
		}
	})
	out := &insight.Rebalancing{
		Index: basis.Index(), Enabled: set.Enabled, MaxMoves: set.MaxMoves, MinGain: set.MinGain, Groups: s.Groups,
		Unrest: rebalance.PauseReason(basis.Snapshot.Nodes(state.Range{}), config, now), Total: len(moves), More: !done,
		Takes: time.Duration(max(0, len(moves)-1)/set.MaxMoves) * time.Minute,
	}
	for i := range moves[:min(len(moves), insight.MaxMovesTold)] {
		if reads(ctx, moves[i].Alloc.Namespace) {
			out.Moves = append(out.Moves, moveOf(basis, &moves[i]))
		}
	}
	return out
}

func moveOf(basis *fleet.Basis, m *rebalance.Move) *insight.Move {
	a := m.Alloc
	out := &insight.Move{
		Namespace: a.Namespace, JobID: a.JobID, Group: a.TaskGroup, AllocID: a.ID, Name: a.Name,
		From: nodeRefByID(basis, a.NodeID), To: nodeRefByID(basis, m.To), After: m.After.NormScore, Unfit: m.Before == nil, Gain: m.Gain(), Reason: m.Reason(),
	}
	if m.Before != nil {
		out.Before = m.Before.NormScore
	}
	return out
}

func nodeRefByID(basis *fleet.Basis, id string) *insight.NodeRef {
	if n := basis.Node(id); n != nil {
		return nodeRef(n)
	}
	return &insight.NodeRef{ID: id}
}

package agent

import (
	"context"
	"io"

	"github.com/steppe-project/steppe/agent/gossip"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/server/operator"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/feature"
	"github.com/steppe-project/steppe/model/rewind"
)

// loadState reads a snapshot into a scratch store, and refuses one that is unreadable or from another region.
func (a *Agent) loadState(ctx context.Context, r io.Reader) (*state.Store, error) {
	s := state.New()
	if err := fsm.NewAt(s, newestLevel()).Restore(r); err != nil {
		return nil, err
	}
	for j := range s.Snapshot().Jobs(state.Range{}) {
		if j.Region != "" && j.Region != a.cfg.Region {
			return nil, model.Errorf(model.CodeInvalid, "the snapshot is of region %q, as its job %q tells, and this is region %q",
				j.Region, j.ID, a.cfg.Region)
		}
	}
	return s, a.srv.server.Secrets().CheckSnapshot(ctx, s.Snapshot())
}

// checkState refuses a snapshot that cannot be restored, before anything is replaced.
func (a *Agent) checkState(ctx context.Context, r io.Reader) error {
	s, err := a.loadState(ctx, r)
	if err != nil {
		return err
	}
	return a.mergeState(ctx, s, a.srv.store.Snapshot())
}

// planRestore previews the changes that restoring a snapshot would make; see adoptState.
func (a *Agent) planRestore(ctx context.Context, r io.Reader) (*rewind.Plan, error) {
	s, err := a.loadState(ctx, r)
	if err != nil {
		return nil, err
	}
	live, saved := a.srv.store.Snapshot(), s.Snapshot()
	if err := a.mergeState(ctx, s, live); err != nil {
		return nil, err
	}
	return fsm.PlanRewind(live, saved, s.Snapshot()), nil
}

// mergeState copies into a snapshot the running cluster's rows that a restore must not roll back.
func (a *Agent) mergeState(ctx context.Context, s *state.Store, live *state.Snapshot) error {
	now := a.srv.host.Now()
	eval := func(id model.NamespacedID, job *model.Job) *model.Evaluation {
		return proposal.Eval(proposal.RandomID(), model.TriggerJobRegister, id, job, now)
	}
	restore := fsm.Rewind{Live: live, Time: now.UnixNano(), Eval: eval, MergeNamespaces: operator.MergesNamespaces(ctx)}
	if err := restore.Merge(s); err != nil {
		return err
	}
	state.KeepAccess(s, live)                         // another cluster's snapshot must not turn access control off
	state.KeepToken(s, live, rpc.PrincipalOf(ctx).ID) // the restore must not lock out the operator who runs it
	if a.cert.Own.Load() != nil {
		fsm.KeepTrust(s, live)
	}
	return nil
}

// adoptState prepares a snapshot's state for restoring. If the snapshot comes from another cluster, it pauses scheduling,
// because that cluster may still run the same jobs. The changes are made before Raft installs the state, so no server ever acts
// on the unmodified snapshot.
func (a *Agent) adoptState(ctx context.Context, r io.Reader) (io.WriterTo, error) {
	s, err := a.loadState(ctx, r)
	if err != nil {
		return nil, err
	}
	adopted, err := a.srv.server.Secrets().AdoptSnapshot(ctx, s.Snapshot())
	if err != nil {
		return nil, err
	}
	live := a.srv.store.Snapshot()
	if err := a.mergeState(ctx, s, live); err != nil {
		return nil, err
	}
	if !adopted {
		fsm.KeepVariableKey(s, live)
	}
	if fsm.SameCluster(s.Snapshot(), live) {
		return s.Snapshot(), nil
	}
	for _, m := range a.members() {
		if m.Meta.Server && m.Status != gossip.StatusLeft && feature.Level(m.Meta.Level) < feature.Holds {
			return nil, model.Errorf(model.CodeConflict,
				"the snapshot is of another cluster, and server %s is too old to keep its jobs on hold: upgrade that server first", m.Meta.Name)
		}
	}
	ours := live.ClusterMetadata()
	if ours == nil { // the cluster has only just been bootstrapped
		ours = &model.ClusterMetadata{ClusterID: proposal.RandomID(), CreateTime: a.srv.host.Now().UnixNano()}
	}
	return fsm.OnHold(s, ours), nil
}

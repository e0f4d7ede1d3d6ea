package operator

import (
	"context"
	"io"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/server/effects"
	"github.com/steppe-project/steppe/agent/server/migrate"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/agent/server/security/secrets"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/rewind"
	"github.com/steppe-project/steppe/model/routing"
)

// Restorer turns a snapshot into the state that a restore installs.
type Restorer struct {
	Region  string
	Store   *state.Store
	Now     func() time.Time
	Secrets func() *secrets.Handlers
	// Certified reports whether the agent has a certificate of the cluster's own authority.
	Certified func() bool
}

// load reads a snapshot into a scratch store and migrates it. It refuses one that is unreadable or from another region.
func (r *Restorer) load(ctx context.Context, from io.Reader) (*state.Store, error) {
	s, err := migrate.Load(from, r.Store, r.Now())
	if err != nil {
		return nil, err
	}
	for j := range s.Snapshot().Jobs(state.Range{}) {
		if j.Region != "" && j.Region != r.Region {
			return nil, model.Errorf(model.CodeInvalid, "the snapshot is of region %q, as its job %q tells, and this is region %q",
				j.Region, j.ID, r.Region)
		}
	}
	return s, r.Secrets().CheckSnapshot(ctx, s.Snapshot())
}

// Check refuses a snapshot that cannot be restored, before anything is replaced.
func (r *Restorer) Check(ctx context.Context, from io.Reader) error {
	s, err := r.load(ctx, from)
	if err != nil {
		return err
	}
	live := r.Store.Snapshot()
	if err := r.merge(ctx, s, live); err != nil {
		return err
	}
	return checkOpened(ctx, live, s.Snapshot())
}

// opened describes the addresses that a restore would open to more people.
func opened(live, restored *state.Snapshot) []string {
	const named = 20
	return seq.Abridge(seq.Map(effects.Openings(live, restored, effects.Guarded(live)...), routing.Opening.String), named)
}

func checkOpened(ctx context.Context, live, restored *state.Snapshot) error {
	if list := opened(live, restored); len(list) > 0 && !optionsOf(ctx).openRoutes {
		return model.Errorf(model.CodeConflict, "nothing was restored, because afterwards %s. If that is meant, add -open-routes (?open_routes=true). "+
			"Otherwise get single things back with steppe undo -from", strings.Join(list, "; "))
	}
	return nil
}

// Plan previews the changes that restoring a snapshot would make; see Adopt.
func (r *Restorer) Plan(ctx context.Context, from io.Reader) (*rewind.Plan, error) {
	s, err := r.load(ctx, from)
	if err != nil {
		return nil, err
	}
	live, saved := r.Store.Snapshot(), s.Snapshot()
	if err := r.merge(ctx, s, live); err != nil {
		return nil, err
	}
	plan := fsm.PlanRewind(live, saved, s.Snapshot())
	plan.Opened = opened(live, s.Snapshot())
	return plan, nil
}

// merge copies into a snapshot the running cluster's rows that a restore must not roll back.
func (r *Restorer) merge(ctx context.Context, s *state.Store, live *state.Snapshot) error {
	now := r.Now()
	eval := func(id model.NamespacedID, job *model.Job) *model.Evaluation {
		return proposal.Eval(proposal.RandomID(), model.TriggerJobRegister, id, job, now)
	}
	restore := fsm.Rewind{Live: live, Time: now.UnixNano(), Eval: eval, MergeNamespaces: optionsOf(ctx).mergeNamespaces}
	if err := restore.Merge(s); err != nil {
		return err
	}
	state.KeepAccess(s, live)                         // another cluster's snapshot must not turn access control off
	state.KeepToken(s, live, rpc.PrincipalOf(ctx).ID) // the restore must not lock out the operator who runs it
	if r.Certified() {
		fsm.KeepTrust(s, live)
	}
	return nil
}

// Adopt prepares a snapshot's state for restoring. If the snapshot comes from another cluster, it pauses scheduling,
// because that cluster may still run the same jobs. The changes are made before Raft installs the state, so no server ever acts
// on the unmodified snapshot.
func (r *Restorer) Adopt(ctx context.Context, from io.Reader) (io.WriterTo, error) {
	s, err := r.load(ctx, from)
	if err != nil {
		return nil, err
	}
	adopted, err := r.Secrets().AdoptSnapshot(ctx, s.Snapshot())
	if err != nil {
		return nil, err
	}
	live := r.Store.Snapshot()
	if err := r.merge(ctx, s, live); err != nil {
		return nil, err
	}
	if err := checkOpened(ctx, live, s.Snapshot()); err != nil {
		return nil, err
	}
	if !adopted {
		fsm.KeepVariableKey(s, live)
	}
	if fsm.SameCluster(s.Snapshot(), live) {
		return s.Snapshot(), nil
	}
	ours := live.ClusterMetadata()
	if ours == nil { // the cluster has only just been bootstrapped
		ours = &model.ClusterMetadata{ClusterID: proposal.RandomID(), CreateTime: r.Now().UnixNano()}
	}
	return fsm.OnHold(s, ours), nil
}

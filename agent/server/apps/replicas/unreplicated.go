package replicas

import (
	"context"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/replica"
	"github.com/steppe-project/steppe/model/replica/failover"
)

// surveyLimit bounds the search for what a switch would lose, and a trial of the settings.
const surveyLimit = 30 * time.Second

func (k *Keeper) listUnreplicated(ctx context.Context, r *msg.IDQuery) (*msg.UnreplicatedResponse, error) {
	if _, err := k.cfg.Host.ReadIndex(ctx); err != nil {
		return nil, err
	}
	snap := k.cfg.Store.Snapshot()
	if snap.Job(r.RequestNamespace(), r.ID) == nil {
		return nil, model.Errorf(model.CodeNotFound, "no database is named %.100q: see steppe db list", r.ID)
	}
	found, err := k.unreplicated(ctx, snap, snap.Pair(r.RequestNamespace(), r.ID))
	return &msg.UnreplicatedResponse{Unreplicated: found}, err
}

// unreplicated asks the primary of a pair, which may be nil, for what its replica never gets. A primary that is known not to run is
// not stopped by a switch.
func (k *Keeper) unreplicated(ctx context.Context, snap *state.Snapshot, p *replica.Pair) ([]string, error) {
	if p == nil {
		return nil, nil
	}
	a, f := snap.DatabaseServer(p.Namespace, p.Name), k.facts(p)
	isStarting := f != nil && (f.Primary.State == failover.Waiting || f.Primary.State == failover.Starting && f.Primary.Health == "")
	if a == nil || isStarting {
		return nil, nil
	}
	ctx, cancel := context.WithTimeout(rpc.AsLeader(ctx, "steppe"), surveyLimit)
	defer cancel()
	primary := link{node: k.cfg.Node(a.NodeID), alloc: a}
	out, err := primary.Obey(ctx, &failover.Request{Order: failover.Order{Action: failover.Survey}})
	if err != nil {
		return nil, model.Errorf(model.CodeConflict,
			"the primary of %s cannot be asked for unlogged tables, which a switch would empty (%s)", p.Name, err.Error())
	}
	return out.Unreplicated, nil
}

// CheckLoss refuses what makes a database's servers change roles if that would lose something. The option accepts the loss.
func CheckLoss(ctx context.Context, servers rpc.Caller, namespace, name, option string) error {
	out, err := msg.DatabaseUnreplicated.Call(ctx, servers, &msg.IDQuery{QueryOptions: msg.QueryOptions{Namespace: namespace}, ID: name})
	if err != nil {
		return model.Errorf(model.CodeOf(err), "%v. To go on anyway, give %s", err.Error(), option)
	}
	if len(out.Unreplicated) > 0 {
		return model.Errorf(model.CodeConflict, "%s. To accept that, give %s", apps.SwitchLoss(name, out.Unreplicated), option)
	}
	return nil
}

// CheckDrain refuses to drain a node whose primaries are known to lose something in the switch. A primary that cannot be asked does
// not count, because a node is often drained for being broken. Only somebody who could ask for them learns the names.
func (k *Keeper) CheckDrain(ctx context.Context, nodeID string) error {
	snap := k.cfg.Store.Snapshot()
	for a := range snap.AllocsByNode(nodeID) {
		if !apps.Replicated(a.Job) || snap.DatabaseServer(a.Namespace, a.JobID) != a {
			continue
		}
		found, _ := k.unreplicated(ctx, snap, snap.Pair(a.Namespace, a.JobID)) // see above
		if len(found) == 0 {
			continue
		}
		loss := "a database on the node switches to its replica, which lacks its unlogged tables or logical slots"
		if msg.DatabaseUnreplicated.Needs.Check(rpc.PrincipalOf(ctx), a.Namespace) == nil {
			loss = apps.SwitchLoss(hint.Qualified(a.Namespace, a.JobID), found)
		}
		return model.Errorf(model.CodeConflict, "%s. To accept that, give -yes, or AcceptLoss in the API", loss)
	}
	return nil
}

package query

import (
	"context"
	"slices"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/traffic/netpolicy"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/policy"
)

func (q *Queries) networkPolicies(ctx context.Context, r *msg.StatusRequest) (*msg.NetworkPoliciesResponse, error) {
	return run(ctx, q, &r.QueryOptions, table(state.TableNetworkPolicies),
		func(snap *state.Snapshot) (res result[msg.NetworkPoliciesResponse], err error) {
			all := slices.Collect(permitted(ctx, readJob, snap.NetworkPolicies(state.Range{Namespace: r.RequestNamespace(), Prefix: r.Prefix})))
			res.resp = &msg.NetworkPoliciesResponse{}
			res.resp.Policies, res.next, err = pageOf(all, &r.QueryOptions, (*policy.Policy).Key)
			res.index = snap.TableIndex(state.TableNetworkPolicies)
			return res, err
		})
}

func storedPolicy(snap *state.Snapshot, r *msg.NetworkPolicyQuery) (*policy.Policy, error) {
	if p := snap.NetworkPolicy(r.RequestNamespace(), r.Name); p != nil {
		return p, nil
	}
	return nil, model.Errorf(model.CodeNotFound, "network policy %q not found in namespace %q: see steppe network policy list", r.Name, r.RequestNamespace())
}

func (q *Queries) networkPolicy(ctx context.Context, r *msg.NetworkPolicyQuery) (*msg.NetworkPolicyResponse, error) {
	return run(ctx, q, &r.QueryOptions, table(state.TableNetworkPolicies),
		func(snap *state.Snapshot) (result[msg.NetworkPolicyResponse], error) {
			p, err := storedPolicy(snap, r)
			return result[msg.NetworkPolicyResponse]{resp: &msg.NetworkPolicyResponse{Policy: p}, index: snap.TableIndex(state.TableNetworkPolicies)}, err
		})
}

// viewTables are the tables that determine the effect of network policies.
var viewTables = []state.Table{state.TableNetworkPolicies, state.TableNamespaces, state.TableJobs, state.TableAllocs}

// viewPolicies runs a query about the effect of network policies.
func viewPolicies[Resp any, P response[Resp]](ctx context.Context, q *Queries, o *msg.QueryOptions,
	look func(*state.Snapshot, *netpolicy.View) (*Resp, error),
) (*Resp, error) {
	return run[Resp, P](ctx, q, o, table(viewTables...), func(snap *state.Snapshot) (result[Resp], error) {
		resp, err := look(snap, netpolicy.NewView(ctx, snap))
		return result[Resp]{resp: resp, index: tableIndex(snap, viewTables...)}, err
	})
}

func (q *Queries) networkPolicyStatus(ctx context.Context, r *msg.NetworkPolicyQuery) (*msg.NetworkPolicyStatusResponse, error) {
	return viewPolicies(ctx, q, &r.QueryOptions, func(snap *state.Snapshot, v *netpolicy.View) (*msg.NetworkPolicyStatusResponse, error) {
		p, err := storedPolicy(snap, r)
		if err != nil {
			return nil, err
		}
		return &msg.NetworkPolicyStatusResponse{Status: v.Status(p)}, nil
	})
}

func (q *Queries) networkExplain(ctx context.Context, r *msg.NetworkExplainRequest) (*msg.NetworkExplainResponse, error) {
	if err := hasRules(ctx, readJob.String()); err != nil {
		return nil, err
	}
	return viewPolicies(ctx, q, &r.QueryOptions, func(_ *state.Snapshot, v *netpolicy.View) (*msg.NetworkExplainResponse, error) {
		e, err := v.Explain(r.RequestNamespace(), r.From, r.To)
		return &msg.NetworkExplainResponse{Explanation: e}, err
	})
}

func (q *Queries) networkGraph(ctx context.Context, r *msg.StatusRequest) (*msg.NetworkGraphResponse, error) {
	return viewPolicies(ctx, q, &r.QueryOptions, func(snap *state.Snapshot, v *netpolicy.View) (*msg.NetworkGraphResponse, error) {
		if snap.Namespace(r.RequestNamespace()) == nil {
			return nil, model.Errorf(model.CodeNotFound, "namespace %q not found: a graph is that of one namespace", r.RequestNamespace())
		}
		return &msg.NetworkGraphResponse{Graph: v.Graph(r.RequestNamespace())}, nil
	})
}

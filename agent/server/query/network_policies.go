package query

import (
	"context"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/policy"
)

func (q *Queries) networkPolicies(ctx context.Context, r *msg.StatusRequest) (*msg.NetworkPoliciesResponse, error) {
	return run(ctx, q, &r.QueryOptions, table(state.TableNetworkPolicies),
		func(snap *state.Snapshot) (res result[msg.NetworkPoliciesResponse], err error) {
			var all []*policy.Policy
			for p := range permitted(ctx, readJob, snap.NetworkPolicies(state.Range{Namespace: r.RequestNamespace(), Prefix: r.Prefix})) {
				all = append(all, p)
			}
			res.resp = &msg.NetworkPoliciesResponse{}
			res.resp.Policies, res.next, err = pageOf(all, &r.QueryOptions, (*policy.Policy).Key)
			res.index = snap.TableIndex(state.TableNetworkPolicies)
			return res, err
		})
}

func (q *Queries) networkPolicy(ctx context.Context, r *msg.NetworkPolicyQuery) (*msg.NetworkPolicyResponse, error) {
	return run(ctx, q, &r.QueryOptions, table(state.TableNetworkPolicies),
		func(snap *state.Snapshot) (res result[msg.NetworkPolicyResponse], err error) {
			res.resp = &msg.NetworkPolicyResponse{Policy: snap.NetworkPolicy(r.RequestNamespace(), r.Name)}
			res.index = snap.TableIndex(state.TableNetworkPolicies)
			if res.resp.Policy == nil {
				err = model.Errorf(model.CodeNotFound, "network policy %q not found in namespace %q", r.Name, r.RequestNamespace())
			}
			return res, err
		})
}

package query

import (
	"context"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/security/identity"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/tenancy"
)

func (q *Queries) nodePools(ctx context.Context, r *msg.StatusRequest) (*msg.NodePoolsResponse, error) {
	if err := hasRules(ctx, seePool.String()); err != nil {
		return nil, err
	}
	return run(ctx, q, &r.QueryOptions, table(state.TableNodePools),
		func(snap *state.Snapshot) (result[msg.NodePoolsResponse], error) {
			rows := snap.NodePools(state.Range{Prefix: r.Prefix, From: state.Key{ID: r.NextToken}, Reverse: r.Reverse})
			pools, next, err := page(permitted(ctx, seePool, rows), &r.QueryOptions, nil, func(p *model.NodePool) string { return p.Name })
			return result[msg.NodePoolsResponse]{
				&msg.NodePoolsResponse{Pools: pools}, snap.TableIndex(state.TableNodePools), next}, err
		})
}

func (q *Queries) namespaces(ctx context.Context, r *msg.StatusRequest) (*msg.NamespacesResponse, error) {
	if err := hasRules(ctx, "a capability in a namespace"); err != nil {
		return nil, err
	}
	return run(ctx, q, &r.QueryOptions, table(state.TableNamespaces),
		func(snap *state.Snapshot) (result[msg.NamespacesResponse], error) {
			rows := snap.Namespaces(state.Range{Prefix: r.Prefix, From: state.Key{ID: r.NextToken}, Reverse: r.Reverse})
			list, next, err := page(permitted(ctx, seeNamespace, rows), &r.QueryOptions, nil, func(n *tenancy.Namespace) string { return n.Name })
			own := namespaceOf(&r.QueryOptions)
			lacksOwn := own != "" && snap.Namespace(own) == nil && seeNamespace.Allows(rpc.PrincipalOf(ctx), own)
			return result[msg.NamespacesResponse]{
				&msg.NamespacesResponse{Namespaces: list, LacksOwn: lacksOwn}, snap.TableIndex(state.TableNamespaces), next}, err
		})
}

func (q *Queries) checkExecUser(_ context.Context, r *msg.ExecUserRequest) (*msg.Empty, error) {
	snap := q.cfg.Store.Snapshot()
	a, err := identity.LiveAlloc(snap, r.NodeProof, r.AllocID)
	if err != nil {
		return nil, err
	}
	if ns := snap.Namespace(a.Namespace); ns != nil {
		err = ns.CheckExecUser(r.User)
	}
	return &msg.Empty{}, err
}

func (q *Queries) quotas(ctx context.Context, r *msg.StatusRequest) (*msg.QuotasResponse, error) {
	return run(ctx, q, &r.QueryOptions, table(state.TableQuotas, state.TableNamespaces),
		func(snap *state.Snapshot) (result[msg.QuotasResponse], error) {
			list, next, err := quotaPage(ctx, snap, &r.QueryOptions)
			return result[msg.QuotasResponse]{&msg.QuotasResponse{Quotas: list}, tableIndex(snap, state.TableQuotas, state.TableNamespaces), next}, err
		})
}

// quotaPage lists all quotas for a caller with quota:read, and otherwise those of the caller's namespaces.
func quotaPage(ctx context.Context, snap *state.Snapshot, o *msg.QueryOptions) ([]*tenancy.Quota, string, error) {
	who := rpc.PrincipalOf(ctx)
	var keep func(*tenancy.Quota) bool
	if denied := rpc.Can(acl.Quota, acl.Read).Check(who, ""); denied != nil {
		if len(who.Rules) == 0 || who.Rules.Deny(acl.Quota) {
			return nil, "", denied
		}
		own := map[string]bool{}
		for ns := range permitted(ctx, seeNamespace, snap.Namespaces(state.Range{})) {
			own[ns.Quota] = true
		}
		keep = func(quota *tenancy.Quota) bool { return own[quota.Name] }
	}
	rows := snap.Quotas(state.Range{Prefix: o.Prefix, From: state.Key{ID: o.NextToken}, Reverse: o.Reverse})
	return page(rows, o, keep, func(n *tenancy.Quota) string { return n.Name })
}

// usedBy lists the tables from which quota usage is computed.
var usedBy = []state.Table{state.TableQuotas, state.TableNamespaces, state.TableJobs, state.TableNodes, state.TableAllocs}

// quotaUsages tells how much of quotas is in use.
func (q *Queries) quotaUsages(ctx context.Context, r *msg.StatusRequest) (*msg.UsagesResponse, error) {
	return run(ctx, q, &r.QueryOptions, table(usedBy...),
		func(snap *state.Snapshot) (result[msg.UsagesResponse], error) {
			list, next, err := quotaPage(ctx, snap, &r.QueryOptions)
			resp := &msg.UsagesResponse{}
			for _, quota := range list {
				resp.Usages = append(resp.Usages, fsm.QuotaUsage(snap, quota))
			}
			return result[msg.UsagesResponse]{resp, tableIndex(snap, usedBy...), next}, err
		})
}

package query

import (
	"cmp"
	"context"
	"iter"

	"github.com/steppe-project/steppe/agent/mask"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
)

// scoped is a pointer to a row that ACL policies grant access to by a scope name, usually the row's namespace. The function
// permitted accepts only such rows, and hides any row whose scope name is empty.
type scoped interface {
	comparable
	ACLScope() string
}

// permitted leaves out the rows that the caller may not read. Apply it before filters and paging,
// because their errors and page tokens would reveal those rows.
func permitted[Row scoped](ctx context.Context, needs rpc.Needs, rows iter.Seq[Row]) iter.Seq[Row] {
	who := rpc.PrincipalOf(ctx)
	if who.Management {
		return rows
	}
	return func(yield func(Row) bool) {
		last := ""
		allowed := false
		for row := range rows {
			if name := row.ACLScope(); name != last {
				last = name
				allowed = name != "" && needs.Allows(who, name)
			}
			if allowed && !yield(row) {
				return
			}
		}
	}
}

// masked returns rows as the caller will get them, if a filter is to be applied, whose matches would reveal the rest.
func masked[Row any](ctx context.Context, q *Queries, o *msg.QueryOptions, rows iter.Seq[Row]) iter.Seq[Row] {
	if o.Filter == "" {
		return rows
	}
	return func(yield func(Row) bool) {
		for row := range rows {
			if !yield(mask.Answer(q.present(), rpc.PrincipalOf(ctx), "", row)) {
				return
			}
		}
	}
}

func (q *Queries) present() *state.Snapshot { return cmp.Or(q.cfg.Present, q.cfg.Store).Snapshot() }

// mayRead refuses a caller that may not read a row that was found by its id. The row may be nil.
func mayRead[Row scoped](ctx context.Context, needs rpc.Needs, row Row) error {
	var none Row
	if row == none {
		return nil
	}
	return needs.CheckFound(rpc.PrincipalOf(ctx), row.ACLScope())
}

var (
	readJob      = rpc.Can(acl.Namespace, acl.ReadJob)
	seeJob       = rpc.Can(acl.Namespace, acl.ListJobs, acl.ReadJob)
	seeNamespace = rpc.Can(acl.Namespace, "")
	seePool      = rpc.Can(acl.NodePool, acl.Read)
)

// nodes returns the nodes for a search: none if the caller may not read nodes.
func (f *finding) nodes(snap *state.Snapshot, r state.Range) iter.Seq[*model.Node] {
	if !rpc.PrincipalOf(f.ctx).May(acl.Node, "", acl.Read) {
		return func(func(*model.Node) bool) {}
	}
	return snap.Nodes(r)
}

// withoutSecrets keeps a filter expression from probing the secrets of nodes.
func withoutSecrets(nodes iter.Seq[*model.Node]) iter.Seq[*model.Node] {
	return func(yield func(*model.Node) bool) {
		for n := range nodes {
			public := *n
			public.SecretID = ""
			if !yield(&public) {
				return
			}
		}
	}
}

// hasRules refuses a caller that has no policy at all. Returning an empty list instead would hide that a token is
// needed.
func hasRules(ctx context.Context, lacks string) error {
	if who := rpc.PrincipalOf(ctx); !who.Management && len(who.Rules) == 0 {
		return rpc.Denied(who, lacks)
	}
	return nil
}

package query

import (
	"context"
	"iter"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/security/secrets"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/sets"
)

func (q *Queries) variableGet(ctx context.Context, r *msg.IDQuery) (*msg.VariablesResponse, error) {
	return q.openVariable(ctx, r, func(v *model.SealedVariable) []*model.SealedVariable { return []*model.SealedVariable{v} })
}

// variableHistory returns a variable's earlier values. It needs write as well as read permission, so that a
// read-only caller cannot see secrets that were replaced.
func (q *Queries) variableHistory(ctx context.Context, r *msg.IDQuery) (*msg.VariablesResponse, error) {
	if err := secrets.Authorize(ctx, r.RequestNamespace(), r.ID, acl.Write); err != nil {
		return nil, err
	}
	return q.openVariable(ctx, r, (*model.SealedVariable).History)
}

// openVariable decrypts the values of a variable that choose selects.
func (q *Queries) openVariable(ctx context.Context, r *msg.IDQuery,
	choose func(*model.SealedVariable) []*model.SealedVariable) (*msg.VariablesResponse, error) {
	ns := r.RequestNamespace()
	if ns == model.AllNamespaces {
		return nil, model.Errorf(model.CodeInvalid, `variable %q needs one namespace, not "*"`, r.ID)
	}
	return run(ctx, q, &r.QueryOptions, []state.Topic{state.TopicVariable(ns, r.ID)},
		func(snap *state.Snapshot) (result[msg.VariablesResponse], error) {
			res := result[msg.VariablesResponse]{resp: &msg.VariablesResponse{}, index: snap.TableIndex(state.TableVariables)}
			sealed := snap.Variable(ns, r.ID)
			if err := secrets.Authorize(ctx, ns, r.ID, acl.Read); err != nil {
				return res, err
			}
			if sealed == nil {
				return res, nil
			}
			res.index = sealed.ModifyIndex
			for _, value := range choose(sealed) {
				v, err := q.cfg.Secrets.Open(ctx, value)
				if err != nil {
					return res, err
				}
				res.resp.Variables = append(res.resp.Variables, v)
			}
			res.resp.Variables[0].Lock = snap.Lock(ns, r.ID).Public(rpc.PrincipalOf(ctx).Management)
			return res, nil
		})
}

func (q *Queries) variableList(ctx context.Context, r *msg.VariableListRequest) (*msg.VariablesResponse, error) {
	if err := hasRules(ctx, "variables:list"); err != nil && rpc.PrincipalOf(ctx).Workload == nil {
		return nil, err
	}
	if strings.HasPrefix(r.Prefix, model.RegistryLogins) {
		if err := secrets.Authorize(ctx, r.RequestNamespace(), r.Prefix, acl.List); err != nil {
			return nil, err
		}
	}
	from, err := parseJob(r.NextToken)
	if err != nil {
		return nil, err
	}
	return run(ctx, q, &r.QueryOptions, table(state.TableVariables),
		func(snap *state.Snapshot) (result[msg.VariablesResponse], error) {
			part := state.Range{Namespace: namespaceOf(&r.QueryOptions), Prefix: r.Prefix, From: from, Reverse: r.Reverse}
			rows := listable(ctx, snap, part)
			list, next, err := page(rows, &r.QueryOptions, nil, func(v *model.Variable) string { return v.Namespace + "." + v.Path })
			if err == nil && r.Projects {
				err = q.openProjects(ctx, snap, list)
			}
			return result[msg.VariablesResponse]{&msg.VariablesResponse{Variables: list}, snap.TableIndex(state.TableVariables), next}, err
		})
}

// listable yields the variables that the caller may list, without their key-value items.
func listable(ctx context.Context, snap *state.Snapshot, r state.Range) iter.Seq[*model.Variable] {
	who := rpc.PrincipalOf(ctx)
	return func(yield func(*model.Variable) bool) {
		for v := range snap.Variables(r) {
			if !who.MayVariable(v.Namespace, v.Path, acl.List) {
				continue
			}
			shown := v.Variable
			shown.Lock = snap.Lock(v.Namespace, v.Path).Public(who.Management)
			if !yield(&shown) {
				return
			}
		}
	}
}

func (f *finding) variables(snap *state.Snapshot, r state.Range, fuzzy bool) iter.Seq[msg.SearchMatch] {
	if !fuzzy {
		return ids(listable(f.ctx, snap, r), func(v *model.Variable) string { return v.Path })
	}
	rows := listable(f.ctx, snap, state.Range{Namespace: r.Namespace})
	return named(f.text, rows, func(v *model.Variable) (string, []string) { return v.Path, []string{v.Namespace, v.Path} })
}

// openProjects gives the records of Compose projects in a list their items.
func (q *Queries) openProjects(ctx context.Context, snap *state.Snapshot, list []*model.Variable) error {
	for _, v := range list {
		if !strings.HasPrefix(v.Path, sets.Projects) || secrets.Authorize(ctx, v.Namespace, v.Path, acl.Read) != nil {
			continue
		}
		opened, err := q.cfg.Secrets.Open(ctx, snap.Variable(v.Namespace, v.Path))
		if err != nil {
			return err
		}
		v.Items = opened.Items
	}
	return nil
}

package query

import (
	"cmp"
	"context"
	"slices"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/feature"
	"github.com/steppe-project/steppe/model/kube"
)

func (q *Queries) objectsList(ctx context.Context, r *msg.StatusRequest) (*msg.ObjectsListResponse, error) {
	namespace := r.RequestNamespace()
	if namespace == model.AllNamespaces {
		return nil, model.Errorf(model.CodeInvalid, `objects are listed for one namespace, not "*"`)
	}
	return run(ctx, q, &r.QueryOptions, table(state.TableObjects), func(snap *state.Snapshot) (res result[msg.ObjectsListResponse], err error) {
		res.index = snap.TableIndex(state.TableObjects)
		res.resp, err = objectsOf(rpc.PrincipalOf(ctx), snap, namespace)
		return res, err
	})
}

func objectsOf(who *acl.Principal, snap *state.Snapshot, namespace string) (*msg.ObjectsListResponse, error) {
	if err := fsm.Gate(feature.Objects, snap.FeatureLevel()); err != nil {
		return nil, model.Errorf(model.CodeNotFound, "%v", err) // as older servers answer, so that a client needs one way out
	}
	out := &msg.ObjectsListResponse{}
	if !who.May(acl.Namespace, namespace, acl.ReadJob) {
		return out, nil
	}
	for v := range snap.Variables(state.Range{Namespace: namespace, Prefix: kube.Records}) {
		return nil, model.Errorf(model.CodeUnavailable, "the leader has not yet turned the variable %q into an object: try again, and if this lasts, see the leader's log", v.Path)
	}
	out.Basis = new(snap.ObjectBasis(namespace))
	for _, in := range []string{"", namespace} {
		for o := range snap.ObjectsIn(in) {
			if o.Key.Converted() && msg.CheckObject(who, o.Key, acl.Read) == nil {
				shown := *o
				shown.Revisions, shown.Sealed = nil, ""
				out.Objects = append(out.Objects, shown)
			}
		}
	}
	slices.SortStableFunc(out.Objects, func(a, b kube.Object) int {
		return cmp.Or(cmp.Compare(a.CreateIndex, b.CreateIndex), cmp.Compare(a.CreateTime, b.CreateTime))
	})
	return out, nil
}

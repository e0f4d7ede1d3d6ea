package query

import (
	"cmp"
	"context"
	"encoding/json"
	"iter"
	"slices"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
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
	out := &msg.ObjectsListResponse{Commits: true, Releases: true, Deploys: true, Stacks: true, BindsLate: true} // 0.5.0 reads these
	if !who.May(acl.Namespace, namespace, acl.ReadJob) {
		return out, nil
	}
	for v := range snap.Variables(state.Range{Namespace: namespace, Prefix: kube.Records}) {
		return nil, model.Errorf(model.CodeUnavailable,
			"the leader has not yet turned the variable %q into an object: try again, and if this lasts, see the leader's log", v.Path)
	}
	out.Basis = new(snap.ObjectBasis(namespace))
	for _, in := range []string{"", namespace} {
		for o := range snap.ObjectsIn(in) {
			if o.Converted() && o.Ending == nil && msg.CheckObject(who, o.Key, acl.Read) == nil {
				shown := *o
				shown.Revisions, shown.Sealed = nil, ""
				if o.Key.Group == kube.Gateway {
					shown.Manifest = withoutStatus(o.Manifest)
				}
				out.Objects = append(out.Objects, shown)
			}
		}
	}
	slices.SortStableFunc(out.Objects, func(a, b kube.Object) int {
		return cmp.Or(cmp.Compare(a.CreateIndex, b.CreateIndex), cmp.Compare(a.CreateTime, b.CreateTime))
	})
	return out, nil
}

// withoutStatus removes what a controller of Gateway API has added to a manifest, which steppe apply would take for a change.
func withoutStatus(manifest []byte) []byte {
	var fields map[string]json.RawMessage
	if json.Unmarshal(manifest, &fields) != nil || fields["status"] == nil {
		return manifest
	}
	delete(fields, "status")
	bare, _ := json.Marshal(fields) // it has just been decoded
	return bare
}

func (q *Queries) objectRows(ctx context.Context, r *msg.ObjectRowsQuery) (*msg.ObjectRowsResponse, error) {
	if (r.Kind == "") != (r.Name == "") || r.Name == "" && r.Group != "" || r.Name != "" && r.JobID != "" {
		return nil, model.Errorf(model.CodeInvalid, "select one object either by its job, or by its kind and name with its group if it has one")
	}
	who := rpc.PrincipalOf(ctx)
	tables := []state.Table{state.TableObjects, state.TableJobs, state.TableVariables}
	return run(ctx, q, &r.QueryOptions, table(tables...), func(snap *state.Snapshot) (result[msg.ObjectRowsResponse], error) {
		namespaces := []string{"", r.RequestNamespace()}
		if namespaces[1] == model.AllNamespaces {
			namespaces = namespaces[:1]
			for n := range snap.Namespaces(state.Range{}) {
				namespaces = append(namespaces, n.Name)
			}
		}
		resp := &msg.ObjectRowsResponse{}
		for _, namespace := range namespaces {
			for o := range selectObjects(snap, namespace, r) {
				isEvent := o.Key.Group == "" && o.Key.Kind == "Event" // controllers write many Events, and users never apply them
				if !isEvent && msg.CheckObject(who, o.Key, acl.Read) == nil {
					resp.Rows = append(resp.Rows, objectRow(snap, o, r.Name != ""))
				}
			}
		}
		return result[msg.ObjectRowsResponse]{resp, tableIndex(snap, tables...), ""}, nil
	})
}

func selectObjects(snap *state.Snapshot, namespace string, r *msg.ObjectRowsQuery) iter.Seq[*kube.Object] {
	switch {
	case r.JobID != "":
		return one(snap.ObjectOfJob(namespace, r.JobID))
	case r.Name != "":
		return one(snap.Object(kube.Key{Namespace: namespace, Group: r.Group, Kind: r.Kind, Name: r.Name}))
	}
	return snap.ObjectsIn(namespace)
}

func objectRow(snap *state.Snapshot, o *kube.Object, withManifest bool) msg.ObjectRow {
	key := o.Key
	row := msg.ObjectRow{Namespace: key.Namespace, Group: key.Group, Kind: key.Kind, Name: key.Name, Waiting: o.Waiting, CreateTime: o.CreateTime}
	if o.Job != "" && snap.Job(key.Namespace, o.Job) != nil {
		row.Job = o.Job
	}
	if path := key.VariablePath(); path != "" && snap.Variable(key.Namespace, path) != nil {
		row.Variable = path
	}
	if o.DeleteTime != 0 {
		row.HeldBy = o.Finalizers
	}
	if withManifest {
		row.Manifest = string(o.Manifest)
	}
	return row
}

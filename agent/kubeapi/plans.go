package kubeapi

import (
	"context"
	"fmt"
	"slices"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/agent/kubeapi/translate"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/kube"
)

// PlanCustom adds the writes for custom objects to a `steppe apply` plan. They are the same writes that applying the objects
// through the Kubernetes API would make.
func (f *Front) PlanCustom(ctx context.Context, snap *state.Snapshot, plan *msg.ObjectsWriteRequest) (verbs, warnings []string, err error) {
	resources := f.resources(snap)
	for _, o := range plan.Custom {
		res := seq.Find(slices.Values(resources), func(r *kinds.Resource) bool {
			return r.Kind+"."+r.Group == o.Kind && r.Role == kinds.Stored && (o.Manifest == "" || r.Version == o.Version)
		})
		verb := "unchanged"
		if res != nil {
			q := (&collector{Front: f, ctx: ctx, snap: snap}).request(res, o.Namespace, o.Name)
			q.writer = func(_ context.Context, w *msg.ObjectsWriteRequest) (*msg.ObjectsWriteResponse, error) {
				plan.Put, plan.Delete = append(plan.Put, w.Put...), append(plan.Delete, w.Delete...)
				verb = w.Op
				if o.Kind == kube.DefinitionKind && len(w.Put) > 0 {
					defined, _ := kinds.Defined(&w.Put[0].Object) // cannot fail: save has validated the CRD
					resources = append(defined, resources...)
				}
				return &msg.ObjectsWriteResponse{}, nil
			}
			err = q.applyCustom(o.Manifest)
			for _, text := range q.warnings {
				warnings = append(warnings, o.Kind+" "+o.Name+": "+text)
			}
		} else if o.Manifest != "" {
			err = fmt.Errorf("no CustomResourceDefinition serves its version %q: correct its apiVersion", o.Version)
		}
		if model.CodeOf(err) == model.CodeDenied {
			return nil, nil, err
		} else if err != nil {
			return nil, nil, model.Errorf(model.CodeInvalid, "%s %q: %w", o.Kind, o.Name, err)
		}
		verbs = append(verbs, verb)
	}
	return verbs, warnings, nil
}

// applyCustom merges a manifest into the request's object. If manifest is empty, it deletes the object instead.
func (q *request) applyCustom(manifest string) error {
	needed := acl.Read // read access is enough here: the leader authorizes the writes later
	if manifest == "" {
		needed = acl.Destroy
	}
	if err := msg.CheckObject(q.who(), q.key(), needed); err != nil {
		return err
	}
	current, err := q.viewOf(q.snap).Get(q.res, q.viewName())
	verb := "update"
	switch {
	case err != nil, current == nil && manifest == "":
		return err
	case manifest == "":
		_, err = q.beginDeletion(current, "")
		return err
	case current == nil:
		verb = "create"
	}
	next, err := q.res.Apply(current, []byte(manifest), kinds.Manager{Name: "steppe", Force: true})
	if err == nil {
		err = q.checkIdentity(next, current)
	}
	if err == nil {
		_, err = q.save(verb, next, current)
	}
	return err
}

// LaterJobs takes a stored workload that is waiting for something, such as a missing ConfigMap. It returns the jobs that will
// be registered once the wait is over.
func (f *Front) LaterJobs(ctx context.Context, snap *state.Snapshot, row kube.Object) ([]msg.JobRegisterRequest, error) {
	var write msg.ObjectsWriteRequest
	q := &request{Front: f, ctx: ctx, snap: snap}
	err := q.translate(translate.Change{Key: row.Key, Next: &row, Source: row.Manifest}, &write)
	return append(write.Jobs, write.Later...), err
}

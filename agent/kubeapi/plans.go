package kubeapi

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"k8s.io/apimachinery/pkg/api/equality"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/agent/kubeapi/translate"
	"github.com/steppe-project/steppe/agent/kubeapi/view"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/kube"
)

// PlanCustom adds the writes for custom objects to a `steppe apply` plan. They are the same writes that applying the objects
// through the Kubernetes API would make. It asks the webhooks about all of the plan's objects.
func (f *Front) PlanCustom(ctx context.Context, snap *state.Snapshot, plan *msg.ObjectsWriteRequest) (verbs, warnings []string, err error) {
	if err := f.admitPlan(ctx, snap, plan); err != nil || len(plan.Custom) == 0 {
		return nil, nil, err
	}
	resources := f.resources(snap)
	for _, o := range plan.Custom {
		res := seq.Find(slices.Values(resources), func(r *kinds.Resource) bool {
			return r.Kind+"."+r.Group == o.Kind && (r.Role == kinds.Stored || r.Role == kinds.Inert) && (o.Manifest == "" || r.Version == o.Version)
		})
		verb := "unchanged"
		if res != nil {
			q := (&collector{Front: f, ctx: ctx, snap: snap}).request(res, o.Namespace, o.Name)
			q.planned, q.dryRun, q.party = true, plan.DryRun, rpc.Party(q.who())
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

// admitPlan asks the webhooks and LimitRanges about a plan's converted objects.
func (f *Front) admitPlan(ctx context.Context, snap *state.Snapshot, plan *msg.ObjectsWriteRequest) error {
	rows := seq.Map(plan.Put, func(put msg.ObjectPut) kube.Object { return put.Object })
	for _, ref := range plan.Delete {
		rows = append(rows, kube.Object{Key: ref.Key})
	}
	for _, row := range rows {
		q := (&collector{Front: f, ctx: ctx, snap: snap}).requestFor(row.Key)
		q.planned, q.dryRun, q.party = true, plan.DryRun, rpc.Party(q.who())
		if err := q.admitRow(&row, plan); err != nil {
			return model.Errorf(model.CodeInvalid, "%s %q: %w", row.Key.Kind, row.Key.Name, err)
		}
	}
	return nil
}

// admitRow admits one object of a plan. Its job has been converted already, so the object cannot be changed any more.
func (q *request) admitRow(row *kube.Object, plan *msg.ObjectsWriteRequest) error {
	if err := q.checkNotTerminating(); err != nil && row.Manifest != nil {
		return err
	}
	if err := q.checkConversion(row); err != nil {
		return err
	}
	stateful := q.res.Kind == "StatefulSet" && q.res.Group == kube.Apps && row.Manifest != nil
	if !stateful && !q.hasAdmission() {
		return nil
	}
	current, err := q.viewOf(q.snap).Get(q.res, q.viewName())
	switch {
	case err != nil, row.Manifest == nil && current == nil:
		return err
	case row.Manifest == nil:
		return q.admitDeletion(current)
	}
	current = q.withInjected(nil, current) // a file that lacks those changes must meet the webhooks again
	next, err := q.res.Show(row)
	if err != nil {
		return err
	}
	if stateful && current != nil { // a changed claim template would restart a database on an empty volume
		err = q.res.CheckChange(next, current)
	}
	if err != nil || !q.hasAdmission() {
		return err
	}
	if path := row.Key.VariablePath(); path != "" {
		var values map[string]string
		if current != nil {
			stored, _ := q.res.Row(current, nil) // it has been stored before
			values = stored.Values
		}
		for _, v := range plan.Variables {
			if v.Path == path && v.RequestNamespace() == q.namespace {
				values = v.Items
			}
		}
		view.SetValues(next, values, row)
	}
	s, err := q.mutated(kinds.Copy(next), current)
	if err != nil {
		return err
	}
	if !equality.Semantic.DeepEqual(q.res.Effective(s.next), next) {
		return errors.New("a LimitRange or a webhook would change it: write those values into the file, or use kubectl apply")
	}
	return q.validate(s)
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
		if err = q.admitDeletion(current); err == nil {
			_, err = q.beginDeletion(current, &metav1.DeleteOptions{})
		}
		return err
	case current == nil:
		verb = "create"
	}
	next, err := q.res.Apply(current, []byte(manifest), kinds.Manager{Name: "steppe", Force: true})
	if err == nil {
		err = q.checkIdentity(next, current)
	}
	if err == nil && !differsOnlyInManagers(next, current) {
		_, err = q.save(verb, next, current)
	}
	return err
}

// differsOnlyInManagers is true of an object that kubectl has made, and that a file repeats. current may be nil.
func differsOnlyInManagers(next, current kinds.Object) bool {
	if current == nil {
		return false
	}
	next, current = kinds.Copy(next), kinds.Copy(current)
	next.SetManagedFields(nil)
	current.SetManagedFields(nil)
	return equality.Semantic.DeepEqual(next, current)
}

// LaterJobs takes a stored workload that is waiting for something, such as a missing ConfigMap. It returns the jobs that will
// be registered once the wait is over.
func (f *Front) LaterJobs(ctx context.Context, snap *state.Snapshot, row kube.Object) ([]msg.JobRegisterRequest, error) {
	var write msg.ObjectsWriteRequest
	q := &request{Front: f, ctx: ctx, snap: snap}
	err := q.translate(translate.Change{Key: row.Key, Next: &row, Source: row.Manifest}, &write)
	return append(write.Jobs, write.Later...), err
}

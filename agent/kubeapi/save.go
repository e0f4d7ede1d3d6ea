package kubeapi

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"reflect"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	networkingv1 "k8s.io/api/networking/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/runtime/schema"
	"k8s.io/apimachinery/pkg/util/uuid"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/agent/kubeapi/translate"
	"github.com/steppe-project/steppe/agent/kubeapi/view"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/optional"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/tenancy"
)

// maxAttempts limits how often a change is recomputed after conflicting with a concurrent write.
const maxAttempts = 20

// errStale means that a change must be recomputed from the request's newer snapshot.
var errStale = errors.New("the state has changed")

// attempt runs a change under this server's lock for the object or its namespace, and retries while it returns errStale.
func (q *request) attempt(change func() error) error {
	unlock, err := q.hold(q.lockChanges)
	if err != nil {
		return err
	}
	defer unlock()
	q.snap = q.cfg.Store.Snapshot()
	warnings := slices.Clone(q.warnings)
	for range maxAttempts {
		if err := q.ctx.Err(); err != nil {
			return err
		}
		if err := change(); !errors.Is(err, errStale) {
			return err
		}
		q.warnings = slices.Clone(warnings)
	}
	return apierrors.NewTooManyRequests("the namespace's objects keep changing: try again", 1)
}

// locksNamespace reports whether a change may bear on the other converted objects of its namespace.
func (q *request) locksNamespace() bool {
	return q.res.Group == kinds.Extensions || q.res.Role != kinds.Stored && !q.cfg.Store.Snapshot().UnusedStore(q.key())
}

func (q *request) lockChanges() (unlock func(), err error) {
	changes, namespace := &q.turns.changes, kube.Key{Namespace: q.namespace}
	switch {
	case q.res.Role == kinds.Stored && q.res.Group != kinds.Extensions:
		return changes.Lock(q.ctx, q.key())
	case q.locksNamespace() || q.r == nil || q.r.Method == http.MethodDelete:
		return changes.Lock(q.ctx, namespace)
	}
	// An unused ConfigMap or Secret would still make a conversion stale that runs beside it.
	leave, err := changes.Share(q.ctx, namespace)
	if err != nil {
		return nil, err
	}
	own, err := changes.Lock(q.ctx, q.key())
	if err != nil {
		leave()
		return nil, err
	}
	return func() {
		own()
		leave()
	}, nil
}

func (q *request) writeOptions() msg.WriteOptions {
	c := rpc.CredentialOf(q.ctx)
	return msg.WriteOptions{Namespace: q.namespace, AuthToken: c.Secret, From: c.From, RequestID: string(uuid.NewUUID())}
}

func (q *request) newWrite(verb string) *msg.ObjectsWriteRequest {
	return &msg.ObjectsWriteRequest{WriteOptions: q.writeOptions(), Op: verb, Noun: q.res.Plural, Name: q.name, DryRun: q.dryRun}
}

// commit sends a write to the leader, and moves the request to a snapshot that includes it.
func (q *request) commit(write *msg.ObjectsWriteRequest) (err error) {
	var out *msg.ObjectsWriteResponse
	if q.writer != nil {
		out, err = q.writer(q.ctx, write)
	} else {
		out, err = msg.ObjectsWrite.Call(q.ctx, q.cfg.Servers, write)
	}
	if err != nil {
		return err
	}
	if err := q.reach(out.Index); err != nil {
		return err
	}
	if out.Stale {
		return errStale
	}
	// Drop the warning that a policy applies to nothing, because Helm always creates a NetworkPolicy before its pods.
	q.warnings = append(q.warnings, seq.Select(out.Warnings, func(text string) bool { return !strings.Contains(text, "applies to nothing") })...)
	for _, job := range out.Jobs {
		q.warnings = append(q.warnings, strings.Split(job.Warnings, "\n* ")[1:]...) // skip the first line, which only counts the warnings
	}
	return nil
}

// edit is a pending write of one object.
type edit struct {
	kinds.Record
	old      *kube.Object // the stored object; nil if there is none
	rescales bool
	grants   bool // the write puts a role or binding into effect
}

// warnOfEffects says where an object does less, or more, than in Kubernetes.
func (q *request) warnOfEffects(next, current kinds.Object) {
	if class, ok := next.(*networkingv1.IngressClass); ok {
		q.warnOfServed(class)
	}
	if q.res.Role == kinds.Inert && current == nil {
		q.warn("%s", q.res.NoEffect)
	}
}

// save stores an object, and returns it as clients see it then. current is nil for a new one.
func (q *request) save(verb string, next, current kinds.Object) (kinds.Object, error) {
	if q.is("Node") && current != nil {
		return q.saveNode(next.(*corev1.Node), current.(*corev1.Node))
	}
	if current != nil && q.is("ConfigMap") && q.restoresBuiltin() {
		return current, nil
	}
	if q.subresource == ephemeralContainers {
		return q.addContainers(next.(*corev1.Pod), current.(*corev1.Pod))
	}
	if q.is("Pod") && current != nil && q.snap.Object(q.key()) == nil {
		return q.editPod(next, current)
	}
	if err := q.checkWritable(current); err != nil {
		return nil, err
	}
	saved, err := q.store(verb, next, q.withInjected(next, current))
	return view.WithoutInjected(saved), err
}

// store is save for an object that has a row, or gets one.
func (q *request) store(verb string, next, current kinds.Object) (kinds.Object, error) {
	next, err := q.admit(next, current)
	if err != nil {
		return nil, err
	}
	q.warnOfEffects(next, current)
	uid, err := q.fillToken(next, current)
	if err != nil {
		return nil, err
	}
	e, err := q.editOf(kinds.Copy(next), current)
	e.Row.UID = cmp.Or(e.Row.UID, uid)
	if err == nil {
		err = q.checkOwners(e, current)
	}
	if err == nil {
		e.grants, err = q.checkGrant(e)
	}
	if err != nil {
		return nil, err
	}
	if e.old != nil && slices.Contains(e.old.Finalizers, contentFinalizer) && !slices.Contains(e.Row.Finalizers, contentFinalizer) {
		return nil, translate.Unsupported{{Field: "metadata.finalizers",
			Text: contentFinalizer + " goes with the last of its objects: " + cmp.Or(e.old.Waiting, "they are being deleted")}}
	}
	if e.old != nil && e.old.DeleteTime != 0 && len(e.Row.Finalizers) == 0 && len(e.old.Finalizers) > 0 {
		if !q.is("Namespace") {
			return next, q.remove()
		}
		e.Row.Finalizers = []string{contentFinalizer} // the collector deletes Steppe's namespace, and with it the row
	}
	if same, err := q.unchanged(e, current); same || err != nil {
		return current, err
	}
	write, err := q.writeOf(verb, e, next)
	if err == nil {
		err = q.growVolume(next, current)
	}
	if err == nil {
		err = q.commitEdit(e, write)
	}
	if err != nil {
		return nil, err
	}
	if q.dryRun {
		return q.preview(e, next, current)
	}
	saved, err := q.viewOf(q.snap).Get(q.res, q.viewName())
	if saved == nil { // it has been deleted already
		saved = next
	}
	if e.rescales && countOf(saved) != countOf(next) {
		q.warn("spec.replicas: its autoscaler's bounds make it %d", countOf(saved))
	}
	return saved, err
}

// withTypeOf returns current, with the type of next if current is a Secret that is shown as Opaque. Plain variables and records
// from older command lines store no type, so the Secret may really have had next's type all along, unless this API has written it.
func (q *request) withTypeOf(next, current kinds.Object) kinds.Object {
	secret, ok := current.(*corev1.Secret)
	if !ok || secret.Type != corev1.SecretTypeOpaque || len(optional.Value(q.snap.Object(q.key())).Managers) > 0 {
		return current
	}
	typed := *secret
	typed.Type = cmp.Or(next.(*corev1.Secret).Type, secret.Type)
	return &typed
}

// checkWritable refuses writes to derived objects, and new objects where they cannot be created.
func (q *request) checkWritable(current kinds.Object) error {
	key := q.key()
	adoptable := q.res.Group == kinds.Registration || key.VariablePath() != "" || q.is("Namespace") || q.is("ServiceAccount") ||
		view.InstanceVolume(current) != ""
	if q.res.Role == kinds.Derived || current != nil && q.snap.Object(key) == nil && !adoptable {
		return q.viewOnly(current)
	}
	if q.res.Custom != nil && q.who().App != "" && repos.OwnerOf(q.snap.Namespace(q.namespace)) != "" {
		return model.Errorf(model.CodeDenied, "a preview cannot have the %s %q, because its controller would act outside the preview", q.res.Kind, q.name)
	}
	if current != nil {
		return nil
	}
	if q.res.Namespaced && !q.hasNamespace() && q.writer == nil { // not checked for a `steppe apply` plan, which may create the namespace
		return apierrors.NewNotFound(schema.GroupResource{Resource: "namespaces"}, q.namespace)
	}
	return q.checkNotTerminating()
}

// checkNotTerminating refuses an object that the collector would delete at once, with its namespace or its definition.
func (q *request) checkNotTerminating() error {
	for _, holder := range []*kube.Object{q.snap.Object(namespaceKey(q.namespace)), definitionOf(q.snap, q.res)} {
		if holder != nil && holder.DeleteTime != 0 {
			return apierrors.NewForbidden(q.res.GroupResource(), q.name, fmt.Errorf("its %s %s is being terminated", holder.Key.Kind, holder.Key.Name))
		}
	}
	return nil
}

// viewOnly returns the error for an attempt to change an object that is derived from Steppe's state rather than stored. current may be nil.
func (q *request) viewOnly(current kinds.Object) error {
	text := fmt.Sprintf("%s show Steppe's own state, and cannot be written", q.res.Plural)
	if claim, ok := current.(*corev1.PersistentVolumeClaim); ok {
		text = fmt.Sprintf("it stands for a StatefulSet's volume: steppe volume delete -namespace %s '%s' deletes that with its data",
			q.namespace, claim.Spec.VolumeName)
	} else if q.res.Kind == "Endpoints" || q.res.Kind == "EndpointSlice" {
		text = "it follows its Service: change the pods' labels, or write Endpoints for a Service without a selector"
	} else if current != nil && len(current.GetOwnerReferences()) > 0 {
		text = "it is only a view of its workload: change the Deployment, StatefulSet or other object that it belongs to"
	} else if q.is("Node") {
		text = "machines join with steppe join, and steppe node delete removes one"
	} else if current != nil {
		text = "it is only a view of Steppe's own state, and cannot be changed here"
	}
	return apierrors.NewForbidden(q.res.GroupResource(), q.name, errors.New(text))
}

// editOf strips the derived fields from an object, and returns the row to store. It modifies next.
func (q *request) editOf(next, current kinds.Object) (e edit, err error) {
	var stored kinds.Object
	if e.old = q.snap.Object(q.key()); e.old != nil {
		if stored, err = q.res.Show(e.old); err != nil {
			return e, err
		}
	}
	view.Strip(q.res, next, current, stored)
	if wanted := replicasOf(next); wanted != nil && stored != nil {
		// Scaling a job does not change the replica count in the stored manifest, so that the generated job file stays the same.
		e.rescales = countOf(next) != countOf(current)
		if !e.rescales {
			*wanted = *replicasOf(stored)
		}
	}
	if e.Record, err = q.res.Row(next, e.old); err != nil {
		return e, err
	}
	if c := q.res.Custom; c != nil && c.Webhook != nil {
		if e.Row.Manifest, err = q.convertManifest(q.res, &e.Row, c.Storage); err != nil {
			return e, err
		}
	}
	if e.old != nil {
		e.Row.ModifyIndex, e.Row.DeleteTime, e.Row.Status = e.old.ModifyIndex, e.old.DeleteTime, e.old.Status
	} else if current != nil {
		e.Row.UID = string(current.GetUID())
		if created := current.GetCreationTimestamp(); !created.IsZero() {
			e.Row.CreateTime = created.UnixNano()
		}
	}
	if q.subresource == "status" && q.res.Role == kinds.Converted {
		e.Row.Status, err = q.addedStatus(next)
	}
	return e, err
}

// unchanged reports whether an edit is a no-op, and so needs no Raft log entry.
func (q *request) unchanged(e edit, current kinds.Object) (bool, error) {
	if e.old == nil || e.rescales || e.grants || e.old.Waiting != "" { // retry a waiting workload: the variable that it needs may exist by now
		return false, nil
	}
	same := bytes.Equal(e.old.Manifest, e.Row.Manifest) || q.res.Role == kinds.Converted && kube.SameManifest(e.old.Manifest, e.Row.Manifest)
	same = same && bytes.Equal(e.old.Status, e.Row.Status) && bytes.Equal(e.old.Managers, e.Row.Managers) && slices.Equal(e.old.Finalizers, e.Row.Finalizers)
	if !same || len(e.old.Owners)+len(e.Row.Owners) > 0 && !reflect.DeepEqual(e.old.Owners, e.Row.Owners) {
		return false, nil
	}
	if q.key().VariablePath() == "" {
		return !q.is("Namespace"), nil // a Namespace's labels are also stored outside its row
	}
	have, err := q.res.Row(current, e.old)
	return err == nil && maps.Equal(have.Values, e.Values) && have.LastApplied == e.LastApplied, err
}

// writeOf builds the write request for an edit, including the changes to jobs and variables that follow from it.
func (q *request) writeOf(verb string, e edit, next kinds.Object) (*msg.ObjectsWriteRequest, error) {
	write, key := q.newWrite(verb), q.key()
	change := translate.Change{Key: key, Next: &e.Row, Source: e.Row.Manifest, Rescales: e.rescales}
	var err error
	switch {
	case key.VariablePath() != "":
		write.Variables = q.variableWrite(e.Values)
		change.Source, err = json.Marshal(next)
	case q.is("Namespace"):
		write.Namespaces = make([]*tenancy.Namespace, 1)
		write.Namespaces[0], err = q.labelledNamespace(next)
	case q.is("Pod") && e.old == nil:
		err = q.checkRuntimeClass(next)
	case q.res.Group == kinds.Extensions:
		err = q.checkDefinition(&e.Row)
	}
	if q.isRedefined() {
		q.warnOfClass(&e.Row)
		err = q.writeRedefined(&e, change, write)
	} else if err == nil && key.Converted() {
		err = q.translate(change, write)
	}
	write.Put = append(write.Put, msg.ObjectPut{Object: e.Row, LastApplied: e.LastApplied, Grants: e.grants})
	return write, err
}

// variableWrite returns the write for the Steppe variable that holds a ConfigMap's or Secret's values. The write either sets
// the given items or deletes the variable.
func (q *request) variableWrite(items map[string]string) []msg.VariableRequest {
	path, index := q.key().VariablePath(), uint64(0)
	if v := q.snap.Variable(q.namespace, path); v != nil {
		index = v.ModifyIndex
	} else if len(items) == 0 {
		return nil
	}
	return []msg.VariableRequest{{WriteOptions: msg.WriteOptions{Namespace: q.namespace}, Path: path, Items: items, CAS: &index}}
}

func (q *request) translate(change translate.Change, write *msg.ObjectsWriteRequest) error {
	t := translate.Translator{State: q.snap, Servers: q.cfg.Servers, Open: q.cfg.Secrets.Open, Unattended: q.unattended, Replaced: q.replaced}
	warnings, err := t.Translate(q.ctx, change, write)
	q.warnings = append(q.warnings, warnings...)
	return err
}

// preview returns the response to a dry run: the object as it would look after the write. kubectl diff compares it with the live object.
func (q *request) preview(e edit, next, current kinds.Object) (kinds.Object, error) {
	if current == nil {
		next = q.res.Effective(next)
	}
	if err := e.Row.Follow(e.old); err != nil || current == nil {
		return next, err
	}
	next.SetUID(current.GetUID())
	next.SetCreationTimestamp(current.GetCreationTimestamp())
	next.SetResourceVersion(current.GetResourceVersion())
	next.SetGeneration(current.GetGeneration())
	if e.old != nil && current.GetGeneration() != 0 {
		next.SetGeneration(e.Row.Generation)
	}
	return next, nil
}

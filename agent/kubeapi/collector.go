package kubeapi

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"runtime/debug"
	"slices"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/agent/kubeapi/policy"
	"github.com/steppe-project/steppe/agent/kubeapi/translate"
	"github.com/steppe-project/steppe/agent/kubeapi/view"
	"github.com/steppe-project/steppe/agent/kubeapi/webhook"
	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/optional"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
)

// eventLifetime is how long the Events that controllers write are kept, as in Kubernetes.
const eventLifetime = time.Hour

// collectorTurn limits the time that one collector pass spends on a namespace. The next pass deletes the rest.
const collectorTurn = time.Second

// claimPoll is the time between two looks at a deleted claim that a pod still uses.
const claimPoll = 2 * time.Second

// refusal records the state in which an object's deletion was refused. The deletion is not retried until that state changes.
type refusal struct {
	state  refusalState
	reason error
}

type refusalState struct {
	basis  kube.Basis
	writes uint64 // changes with the object and with the configurations of webhooks
	minute int64
}

// errNotAdmitted marks a deletion that a webhook has refused, or that it could not be asked about.
var errNotAdmitted = errors.New("its deletion is not admitted")

// Webhooks know the controllers of Kubernetes by these accounts.
const (
	ownerController     = "generic-garbage-collector"
	namespaceController = "namespace-controller"
)

// collector is one pass of the leader's garbage collection of Kubernetes objects.
type collector struct {
	*Front
	ctx      context.Context
	snap     *state.Snapshot
	failures []error
	spent    map[string]time.Duration // time spent deleting, by namespace
	// refused holds the objects that were not deleted, because of a webhook, or because that would switch a job to a different volume.
	refused map[kube.Key]refusal
	// due is when to look again at a claim that waits for a pod, whose end changes no object.
	due time.Time
}

// CollectorTask deletes objects whose owners are gone, the content of namespaces and CRDs that are being deleted, and old
// events and Jobs. The leader runs it. asRoot gives a context all permissions; checkOwners and translate.ErrNewVolume keep users from
// exploiting those.
func (f *Front) CollectorTask(asRoot func(context.Context) context.Context) loop.Task {
	refused := map[kube.Key]refusal{}
	var trimmed, due time.Time
	restored := restoredSeen{}
	return loop.Task{
		Run: func(ctx context.Context) error {
			c := &collector{Front: f, ctx: asRoot(ctx), snap: f.cfg.Store.Snapshot(), spent: map[string]time.Duration{}, refused: refused}
			maps.DeleteFunc(refused, func(key kube.Key, r refusal) bool {
				return c.snap.Object(key) == nil && r.state.minute < time.Now().Unix()/60 // some are not stored as objects
			})
			if c.snap.Count(state.TableObjects) > 0 {
				c.collect()
				c.dropRestored(restored)
			}
			due = c.due
			if time.Since(trimmed) > time.Minute/2 { // not at every write, because it reads each launch's allocations
				trimmed = time.Now()
				c.trimHistories()
			}
			return errors.Join(c.failures...)
		},
		Tables:     []state.Table{state.TableObjects, state.TableLaunches},
		Due:        func() time.Time { return due },
		Interval:   time.Minute, // poll for expired events, and for owners that are not stored, such as pods
		MaxBackoff: time.Second,
		Failure:    "a Kubernetes object cannot be deleted yet",
	}
}

func (c *collector) collect() {
	for row := range c.snap.OwnedObjects() {
		c.isolate(row.Key, func() {
			if row.DeleteTime == 0 && !slices.ContainsFunc(row.Owners, func(o kube.Owner) bool { return c.keeps(o, row) }) {
				c.delete(row.Key, row.UID, ownerController)
			}
		})
	}
	for row := range c.snap.ObjectsOfKind("", "Event", "") {
		if time.Since(time.Unix(0, row.CreateTime)) > eventLifetime {
			c.delete(row.Key, row.UID, "")
		}
	}
	for row := range c.snap.ObjectsOfKind(kube.Batch, "CronJob", "") {
		if bytes.Contains(row.Manifest, []byte(`"Replace"`)) {
			c.deleteLaunches(row, (*view.Reader).Replaced)
		}
	}
	for row := range c.snap.DeletedObjects() {
		c.isolate(row.Key, func() { c.finalize(row) })
	}
}

// isolate turns a panic during the work on one object into a failure. The work reads manifests that users have written, and
// each new leader would meet the same object, so one of them could otherwise end all servers.
func (c *collector) isolate(key kube.Key, work func()) {
	defer func() {
		if cause := recover(); cause != nil {
			c.note(key, fmt.Errorf("internal error: %v\n%s", cause, debug.Stack()))
		}
	}()
	work()
}

// trimHistories deletes the finished Jobs that CronJobs do not keep.
func (c *collector) trimHistories() {
	for row := range c.snap.ObjectsOfKind(kube.Batch, "CronJob", "") {
		c.deleteLaunches(row, (*view.Reader).BeyondHistory)
	}
}

// deleteLaunches deletes some Jobs of a CronJob.
func (c *collector) deleteLaunches(row *kube.Object, which func(*view.Reader, *kube.Object) []view.Name) {
	c.isolate(row.Key, func() {
		for _, job := range which(c.requestFor(row.Key).viewOf(c.snap), row) {
			c.delete(kube.Key{Group: kube.Batch, Kind: "Job", Namespace: job.Namespace, Name: job.Name}, "", "")
		}
	})
}

// keeps reports whether an owner still exists and keeps its dependent from being collected. An owner of an unknown kind is assumed to exist.
func (c *collector) keeps(owner kube.Owner, dependent *kube.Object) bool {
	res := c.resourceOf(c.snap, schema.FromAPIVersionAndKind(owner.APIVersion, owner.Kind).Group, owner.Kind)
	if res == nil || res.Namespaced && dependent.Key.Namespace == "" {
		return true
	}
	q := c.request(res, dependent.Key.Namespace, owner.Name)
	if row := c.snap.Object(q.key()); row != nil {
		return row.UID == owner.UID && (row.DeleteTime == 0 || !slices.Contains(row.Finalizers, metav1.FinalizerDeleteDependents))
	}
	o, err := q.viewOf(c.snap).Get(res, q.viewName())
	return err != nil || o != nil && string(o.GetUID()) == owner.UID
}

func (c *collector) request(res *kinds.Resource, namespace, name string) *request {
	q := &request{Front: c.Front, ctx: c.ctx, res: res, snap: c.snap, target: target{name: name}, unattended: true}
	if res.Namespaced {
		q.namespace = namespace
	}
	return q
}

// requestFor returns a request about a stored object, whose kind may no longer be served.
func (c *collector) requestFor(key kube.Key) *request {
	unserved := &kinds.Resource{Group: key.Group, Version: "v1", Kind: key.Kind, Plural: key.Kind, Namespaced: key.Namespace != "", Role: kinds.Stored}
	res := cmp.Or(c.resourceOf(c.snap, key.Group, key.Kind), unserved)
	if res.Namespaced != unserved.Namespaced { // a PersistentVolume that steppe apply has stored in a namespace
		res = unserved
	}
	return c.request(res, key.Namespace, key.Name)
}

func (c *collector) note(key kube.Key, err error) {
	if err != nil && !errors.Is(err, errStale) && !apierrors.IsNotFound(err) && !apierrors.IsConflict(err) {
		c.failures = append(c.failures, fmt.Errorf("%s %s in %q: %w", key.Kind, key.Name, key.Namespace, err))
	}
}

// delete deletes an object as a client would. uid may be empty. Webhooks are asked in the name of controller, unless that is empty.
func (c *collector) delete(key kube.Key, uid, controller string) {
	c.try(key, func() error {
		q := c.requestFor(key)
		q.controller = controller
		_, err := q.deleteObject(&metav1.DeleteOptions{Preconditions: metav1.NewUIDPreconditions(uid)}, q.admitCascade)
		return err
	})
}

func (q *request) admitCascade(current kinds.Object) error {
	if q.controller == "" {
		return nil
	}
	err := q.admitDeletion(current)
	if err == nil || errors.Is(err, errStale) || apierrors.IsTooManyRequests(err) {
		return err
	}
	return fmt.Errorf("%w: %.1000v", errNotAdmitted, err)
}

// try runs a deletion, unless the namespace has used up its time in this pass, or the deletion was already refused in the same state.
// It reports whether the deletion has succeeded.
func (c *collector) try(key kube.Key, deletion func() error) bool {
	began := time.Now()
	last, wasRefused := c.refused[key]
	if c.spent[key.Namespace] > collectorTurn || wasRefused && last.state == c.stateOf(key) {
		return false
	}
	err := deletion()
	switch {
	case err == nil: // a write is sure to trigger another pass
		c.spent[key.Namespace] += time.Since(began)
		delete(c.refused, key)
	case errors.Is(err, translate.ErrNewVolume), errors.Is(err, errNotAdmitted):
		c.refused[key] = refusal{c.stateOf(key), err}
		if !wasRefused {
			c.cfg.Logger.Warn("a Kubernetes object is kept", "object", key.String(), "reason", err)
		}
		if errors.Is(err, errNotAdmitted) { // a webhook that hangs must not hold up the other namespaces once for each object
			c.spent[key.Namespace] += time.Since(began)
		}
	default:
		c.note(key, err)
	}
	return err == nil
}

func (c *collector) stateOf(key kube.Key) refusalState {
	s := refusalState{c.snap.ObjectBasis(key.Namespace), optional.Value(c.snap.Object(key)).ModifyIndex, time.Now().Unix() / 60}
	s.writes += optional.Value(c.snap.Variable(key.Namespace, key.VariablePath())).ModifyIndex
	for _, kind := range []string{webhook.Mutating, webhook.Validating, policy.Kind, policy.BindingKind} {
		for row := range c.snap.ObjectsOfKind(webhook.Group, kind, "") {
			s.writes += row.ModifyIndex
		}
	}
	return s
}

// finalize runs the built-in finalizers of an object that is being deleted. It removes a finalizer only once the state shows
// its work as done, which is enough because every write triggers another pass.
func (c *collector) finalize(row *kube.Object) {
	next := *row
	next.Finalizers = slices.DeleteFunc(slices.Clone(row.Finalizers), func(name string) bool {
		switch name {
		case metav1.FinalizerDeleteDependents:
			// The owner waits for the finalizers only of those dependents that ask for it.
			blocks := func(o kube.Owner) bool { return o.UID == row.UID && optional.Value(o.BlockDeletion) }
			return !slices.ContainsFunc(c.release(row, false), func(d *kube.Object) bool { return d.DeleteTime == 0 || slices.ContainsFunc(d.Owners, blocks) })
		case metav1.FinalizerOrphanDependents:
			return len(c.release(row, true)) == 0 && (row.Job == "" || len(row.Finalizers) == 1) // remove keeps a job only if it sees this one
		case kube.ClaimProtection:
			held := isClaimInUse(c.snap, row)
			if held {
				c.due = time.Now().Add(claimPoll)
			}
			return !held && !(row.DeletesVolumes && row.InstanceVolume() != "") // apply removes such a claim, with its volume
		case contentFinalizer:
			left := c.empty(row)
			next.Waiting = c.heldBy(row, left)
			return len(left) == 0
		}
		return false
	})
	q := c.requestFor(row.Key)
	switch {
	case len(next.Finalizers) == len(row.Finalizers) && next.Waiting == row.Waiting:
	case len(next.Finalizers) > 0:
		c.note(row.Key, q.putRow("finalize", next))
	case q.is("Namespace"):
		c.note(row.Key, q.removeNamespace(*row))
	default:
		c.try(row.Key, q.remove)
	}
}

// release returns the dependents of an owner that is being deleted. It removes the owner reference from the dependents that
// survive: all of them for an orphaning delete, and otherwise those that have another owner.
func (c *collector) release(owner *kube.Object, orphans bool) []*kube.Object {
	isOwner := func(o kube.Owner) bool { return o.UID == owner.UID }
	dependents := slices.Collect(seq.Filter(c.snap.OwnedObjects(), func(row *kube.Object) bool {
		return slices.ContainsFunc(row.Owners, isOwner) && cmp.Or(owner.Key.Namespace, row.Key.Namespace) == row.Key.Namespace
	}))
	for _, row := range dependents {
		if orphans || slices.ContainsFunc(row.Owners, func(o kube.Owner) bool { return c.keeps(o, row) }) {
			next := *row
			next.Owners = slices.DeleteFunc(slices.Clone(row.Owners), isOwner)
			c.note(row.Key, c.requestFor(row.Key).putRow("orphan", next))
		}
	}
	return dependents
}

// empty deletes the objects of a namespace or a CRD, and returns the objects that it found.
func (c *collector) empty(holder *kube.Object) []*kube.Object {
	var content []*kube.Object
	if holder.Key == namespaceKey(holder.Key.Name) {
		content = slices.Collect(c.snap.ObjectsIn(holder.Key.Name))
		if len(content) == 0 {
			if kept := c.protected(holder.Key.Name); kept != nil {
				return []*kube.Object{kept}
			}
			c.deleteVariables(holder.Key.Name)
		}
	} else if group, kind, ok := definedKind(holder); ok {
		content = slices.Collect(c.snap.ObjectsOfKind(group, kind, ""))
	}
	// Delete workloads first, because deleting their Services would trigger an update of them.
	slices.SortStableFunc(content, func(a, b *kube.Object) int { return cmp.Compare(b.Job, a.Job) })
	hasPods := holder.Key == namespaceKey(holder.Key.Name) && slices.ContainsFunc(content, servesPods) && c.awaitsPods(holder.Key.Name, content)
	for _, row := range content {
		if hasPods && servesPods(row) {
			delete(c.refused, row.Key) // no webhook is asked meanwhile, so its last answer may be out of date
		} else if row.DeleteTime == 0 {
			c.delete(row.Key, row.UID, namespaceController)
		}
	}
	return content
}

// protected asks the webhooks about what ends with a namespace without being stored as an object: the claims of StatefulSets, and
// variables. It returns a stand-in for the first one that must stay, or nil.
func (c *collector) protected(namespace string) *kube.Object {
	ctx, cancel := context.WithTimeout(c.ctx, time.Minute/2)
	defer cancel()
	for _, kind := range []string{"PersistentVolumeClaim", "Secret", "ConfigMap"} {
		q := c.request(kinds.Lookup("", kind), namespace, "")
		q.ctx, q.controller = ctx, namespaceController
		if !q.hasAdmission() {
			return nil
		}
		reader := q.viewOf(c.snap)
		for _, name := range reader.Names(q.res, view.Query{Namespace: namespace}) {
			q.name = name.Name
			delete(c.spent, namespace) // these questions change nothing, so a later pass could not go on from here
			if !reader.IsBuiltin(q.res, name) && !c.try(q.key(), func() error {
				o, err := reader.Get(q.res, name)
				if o == nil {
					return err
				}
				return q.admitCascade(o)
			}) {
				return &kube.Object{Key: q.key()}
			}
		}
	}
	return nil
}

// heldBy names one of the objects that wait for a webhook or for another program's finalizer, or what kubectl does not see in a
// namespace, or returns "".
func (c *collector) heldBy(holder *kube.Object, content []*kube.Object) string {
	for _, row := range content {
		if reason := c.refused[row.Key].reason; errors.Is(reason, errNotAdmitted) {
			return fmt.Sprintf("the %s %s in %s stays, because %v", row.Key.Kind, row.Key.Name, cmp.Or(row.Key.Namespace, "the cluster"), reason)
		}
		if row.DeleteTime != 0 && len(row.Finalizers) > 0 {
			return fmt.Sprintf("the %s %s in %s waits for the finalizers %q",
				row.Key.Kind, row.Key.Name, cmp.Or(row.Key.Namespace, "the cluster"), row.Finalizers)
		}
	}
	if len(content) > 0 && holder.Key == namespaceKey(holder.Key.Name) {
		if what := foreignContent(c.snap, holder.Key.Name); what != "" {
			return "it has " + what
		}
	}
	return ""
}

// deleteVariables deletes a namespace's ConfigMaps and Secrets that exist only as variables, and the records that steppe
// apply keeps for itself.
func (c *collector) deleteVariables(namespace string) {
	if what := foreignContent(c.snap, namespace); what != "" {
		c.note(namespaceKey(namespace), model.Errorf(model.CodeConflict, "it has %s", what))
		return
	}
	for v := range c.snap.Variables(state.Range{Namespace: namespace}) {
		_, err := msg.VariableDelete.Call(c.ctx, c.cfg.Servers, &msg.VariableRequest{WriteOptions: msg.WriteOptions{Namespace: namespace}, Path: v.Path})
		c.note(namespaceKey(namespace), err)
	}
}

package kubeapi

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	corev1 "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"github.com/steppe-project/steppe/agent/kubeapi/kinds"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/optional"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/sets"
	"github.com/steppe-project/steppe/model/tenancy"
	"github.com/steppe-project/steppe/model/trash"
)

func namespaceKey(name string) kube.Key { return kube.Key{Kind: "Namespace", Name: name} }

// hasNamespace reports whether the request's namespace exists, or is created with its first object.
func (q *request) hasNamespace() bool {
	return q.snap.Namespace(q.namespace) != nil || slices.Contains(kube.SystemNamespaces, q.namespace)
}

// restoresBuiltin reports whether the request is about an object that the cluster provides, and warns if so. Kubernetes accepts
// a change of those and takes it back, which commands such as kubectl delete --all rely on.
func (q *request) restoresBuiltin() bool {
	builtin := q.viewOf(q.snap).IsBuiltin(q.res, q.viewName())
	if builtin {
		q.warn("the cluster provides the %s %q, which stays as it is", q.res.Kind, q.name)
	}
	return builtin
}

// labelledNamespace returns the Steppe namespace with a Namespace object's labels as its meta. It keeps the namespace's other
// settings, and meta entries that clients cannot see because they are not valid labels.
func (q *request) labelledNamespace(next kinds.Object) (*tenancy.Namespace, error) {
	ns := tenancy.Namespace{Name: q.name}
	if have := q.snap.Namespace(q.name); have != nil {
		ns = *have
	}
	meta := map[string]string{}
	maps.Copy(meta, ns.Meta)
	current, err := q.viewOf(q.snap).Get(q.res, q.viewName())
	if current != nil {
		for key := range current.GetLabels() {
			delete(meta, key)
		}
	}
	maps.Copy(meta, next.GetLabels())
	delete(meta, corev1.LabelMetadataName)
	ns.Meta = meta
	return &ns, err
}

// namespaceToDelete checks that the namespace may be deleted, and returns its stored Kubernetes object. If there is none, it builds one.
func (q *request) namespaceToDelete(current kinds.Object) (*kube.Object, error) {
	if q.name == model.DefaultNamespace || slices.Contains(kube.SystemNamespaces, q.name) {
		return nil, apierrors.NewForbidden(q.res.GroupResource(), q.name, errors.New("this namespace may not be deleted"))
	}
	if origin := optional.Value(q.snap.Namespace(q.name)).Origin; q.snap.IsCopy(origin) {
		return nil, q.conflict(fmt.Sprintf("it is a read-only copy from region %q: delete its objects here, and the namespace there", origin))
	}
	if what := foreignContent(q.snap, q.name); what != "" {
		return nil, q.conflict("it has " + what)
	}
	for v := range q.snap.Volumes(state.Range{Namespace: q.name}) {
		q.warn("its volumes, such as %q, go to the trash with their data: steppe undo namespace %s brings them back", v.Name, q.name)
		break
	}
	if row := q.snap.Object(q.key()); row != nil {
		return row, nil
	}
	manifest, err := json.Marshal(map[string]any{"apiVersion": "v1", "kind": "Namespace", "metadata": map[string]string{"name": q.name}})
	return &kube.Object{Key: q.key(), UID: string(current.GetUID()), Manifest: manifest}, err
}

// removeNamespace deletes an emptied namespace. That is refused while tasks are still stopping, or if Steppe's commands have put
// something into it meanwhile. The reason then goes into its status.
func (q *request) removeNamespace(row kube.Object) error {
	_, err := msg.NamespaceDelete.Call(q.ctx, q.cfg.Servers, &msg.NameRequest{Name: q.name})
	if model.CodeOf(err) == model.CodeConflict && row.Waiting != err.Error() {
		row.Waiting = err.Error()
		return q.putRow("finalize", row)
	}
	return err
}

// foreignContent looks for something in a namespace that is invisible to kubectl, and that deleting the namespace with kubectl
// must therefore not destroy. It returns a description with advice on how to remove it, or "" if there is nothing.
func foreignContent(snap *state.Snapshot, namespace string) string {
	all := state.Range{Namespace: namespace}
	for job := range snap.Jobs(all) {
		if job.Status != model.JobStatusDead && job.ParentID == "" && snap.ObjectOfJob(namespace, job.ID) == nil {
			return fmt.Sprintf("jobs that are no Kubernetes objects, such as %q: stop them with steppe job stop -namespace %s", job.ID, namespace)
		}
	}
	for s := range snap.Sources(all) {
		return fmt.Sprintf("repositories, such as that of %q: disconnect them with steppe git delete -namespace %s", s.App, namespace)
	}
	const volumeAdvice = "volumes, such as %q, whose data is deleted only on request: run kubectl delete all --all -n %s, then steppe volume delete"
	for v := range snap.Volumes(all) {
		if !wasClaimed(snap, v) {
			return fmt.Sprintf(volumeAdvice, v.Name, namespace)
		}
	}
	for v := range snap.CSIVolumes(all) {
		return fmt.Sprintf(volumeAdvice, v.ID, namespace)
	}
	for v := range snap.Variables(all) {
		if _, shown := kube.KeyOfVariable(namespace, v.Path); !shown && !sets.IsRecord(v.Path) {
			return fmt.Sprintf("variables that are no ConfigMaps or Secrets, such as %q: remove them with steppe var delete -namespace %s", v.Path, namespace)
		}
	}
	for p := range snap.NetworkPolicies(all) {
		if key, _ := kube.KeyOf(namespace, "NetworkPolicy", p.Name); !p.Derived() && snap.Object(key) == nil {
			return fmt.Sprintf("network policies that are no Kubernetes objects, such as %q: remove them with steppe network policy delete -namespace %s",
				p.Name, namespace)
		}
	}
	return ""
}

// wasClaimed reports whether a volume belongs to a claim or to a workload, which may be in the trash.
func wasClaimed(snap *state.Snapshot, v *model.HostVolume) bool {
	source, _, _ := strings.Cut(v.Name, "[")
	uses := func(o *kube.Object, job *model.Job) bool {
		mounts := job != nil && slices.ContainsFunc(job.TaskGroups[0].VolumeRequests(), func(r *model.VolumeRequest) bool {
			return r.Source == source || r.Source == v.Name
		})
		return o != nil && (mounts || o.Key.Kind == "PersistentVolumeClaim" && o.Key.Name == v.Name)
	}
	return seq.Any(snap.ObjectsIn(v.Namespace), func(o *kube.Object) bool { return uses(o, snap.Job(v.Namespace, o.Job)) }) ||
		seq.Any(snap.Trash(v.Namespace), func(item *trash.Item) bool {
			return !snap.Inherited(item) && (uses(item.Object, nil) || len(item.Jobs) > 0 && uses(item.Object, item.Jobs[0].Job))
		})
}

// servesPods reports whether an object must outlast the pods of a namespace that is being deleted, so that they keep their files,
// rights and protection while they shut down.
func servesPods(row *kube.Object) bool {
	k := row.Key
	return k.Group == kube.RBAC || k.VariablePath() != "" || k.Converted() && (k.Kind == "ServiceAccount" || k.Kind == "NetworkPolicy")
}

// awaitsPods reports whether a namespace with these objects still has pods.
func (c *collector) awaitsPods(namespace string, content []*kube.Object) bool {
	if slices.ContainsFunc(content, func(row *kube.Object) bool {
		return !servesPods(row) && row.Job != "" || row.Key.Group == "" && row.Key.Kind == "Pod"
	}) {
		return true
	}
	running := seq.Any(c.snap.AllocsIn(namespace), func(a *model.Allocation) bool { return !a.ClientTerminal() })
	if running { // their end changes no object, so only a failure brings another pass soon
		c.note(namespaceKey(namespace), errors.New("its pods are still shutting down"))
	}
	return running
}

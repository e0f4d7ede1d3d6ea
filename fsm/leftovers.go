package fsm

import (
	"slices"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/images"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/routing"
	"github.com/steppe-project/steppe/model/sets"
	"github.com/steppe-project/steppe/model/trash"
)

// A later namespace of a deleted one's name may be another team's. This file removes the rows that would pass to it. What has to
// stay, such as the trash, has the namespace's ID.

// dropLeftovers deletes the rows that outlast a namespace's jobs. It also runs when a namespace is created, for
// evaluations that ended late, and for a predecessor that a restore or an older version has removed.
func (x *tx) dropLeftovers(namespace string) {
	x.dropNamespaceBuilds(namespace)
	deleteAll(x.Txn, x.OperationsIn(namespace))
	x.dropDatabaseRecords(namespace)
	x.forgetDeclared(namespace)
	if !x.follows(namespaceTakesLeftovers) {
		return
	}
	deleteAll(x.Txn, seq.Filter(x.AllocsIn(namespace), (*model.Allocation).ClientTerminal))
	deleteAll(x.Txn, seq.Filter(x.Evals(state.Range{Namespace: namespace}), (*model.Evaluation).Terminal))
	if x.follows(namespaceTakesRetries) { // the retries of its jobs, which may be an hour away
		deleteAll(x.Txn, seq.Filter(x.Evals(state.Range{Namespace: namespace}), func(e *model.Evaluation) bool { return !e.WaitUntil.IsZero() }))
	}
	deleteAll(x.Txn, seq.Filter(x.Silences(), func(s *alert.Silence) bool { return s.Namespace == namespace }))
	deleteAll(x.Txn, seq.Filter(x.Certificates(), func(c *routing.Certificate) bool { return c.Namespace == namespace }))
}

// dropApplyRecords deletes the variables that steppe apply keeps for itself, so that they do not block the deletion of a namespace.
func (x *tx) dropApplyRecords(namespace string, forever bool) error {
	if !x.follows(namespaceTakesApplyRecords) {
		return nil
	}
	for _, v := range slices.Collect(x.Variables(state.Range{Namespace: namespace})) {
		if !sets.IsRecord(v.Path) {
			continue
		}
		if _, err := (&DeleteVariable{Namespace: namespace, Path: v.Path, Forever: forever}).apply(x); err != nil {
			return err
		}
	}
	return nil
}

// revokeGrants detaches the ACL policies from a namespace's tasks, and takes its accounts out of the bindings elsewhere. It notes
// both in the namespace's trash item.
func (x *tx) revokeGrants(item *trash.Item) {
	if !x.follows(namespaceTakesGrants) {
		return
	}
	for _, p := range slices.Collect(x.ACLPolicies()) {
		if p.JobACL == nil || p.JobACL.Namespace != item.Name || x.IsCopy(p.Origin) {
			continue
		}
		item.Attachments = append(item.Attachments, trash.Attachment{Policy: p.Name, Tasks: *p.JobACL})
		next := *p
		next.JobACL, next.ModifyIndex = nil, x.index
		x.Put(&next)
	}
	bindings := slices.Collect(x.ObjectsOfKind(kube.RBAC, "ClusterRoleBinding", ""))
	for _, o := range slices.AppendSeq(bindings, x.ObjectsOfKind(kube.RBAC, "RoleBinding", model.AllNamespaces)) {
		if manifest := kube.WithoutAccountsOf(item.Name, o.Manifest); manifest != nil {
			item.Bindings = append(item.Bindings, kube.Object{Key: o.Key, Manifest: o.Manifest})
			item.Bytes += len(o.Manifest)
			x.replaceManifest(*o, manifest)
		}
	}
}

// restoreGrants undoes revokeGrants for the policies and bindings that nobody has changed since.
func (x *tx) restoreGrants(item *trash.Item) {
	for _, was := range item.Attachments {
		if p := x.ACLPolicy(was.Policy); p != nil && p.ModifyIndex == item.Index {
			next := *p
			next.JobACL, next.ModifyIndex = &was.Tasks, x.index
			x.Put(&next)
		}
	}
	for _, was := range item.Bindings {
		if o := x.Object(was.Key); o != nil && o.ModifyIndex == item.Index {
			x.replaceManifest(*o, was.Manifest)
		}
	}
}

func (x *tx) replaceManifest(o kube.Object, manifest []byte) {
	o.Manifest, o.ModifyIndex = manifest, x.index
	x.Put(&o)
}

// dropNamespaceBuilds deletes a namespace's builds, and keeps its built images only for the jobs in its trash.
func (x *tx) dropNamespaceBuilds(namespace string) {
	for _, b := range slices.Collect(x.Builds(state.Range{Namespace: namespace})) {
		x.Delete(b)
	}
	for _, img := range slices.Collect(x.Images()) {
		if img.Namespace == namespace && img.OrphanedAt == 0 && !img.Removed {
			next := *img
			next.OrphanedAt = x.index
			x.putImage(next)
			x.endNames(x.Image(img.Key()), func(images.Name) bool { return true })
		}
	}
}

// reclaimImage gives an orphaned image back to its namespace, with the names that it had at the deletion.
func (x *tx) reclaimImage(img images.Image) {
	img.Names = slices.Clone(img.Names)
	for i, n := range img.Names {
		if n.Until == img.OrphanedAt && n.Job == "" {
			img.Names[i].Until = 0
		}
	}
	img.OrphanedAt = 0
	x.putImage(img)
}

// reviveNamespace brings back what DeleteNamespace has set aside.
func (x *tx) reviveNamespace(item *trash.Item) {
	x.reviveVolumes(item.Ref)
	x.restoreGrants(item)
	for _, img := range slices.Collect(x.Images()) {
		if img.Namespace == item.Name && (img.OrphanedAt == item.Index || img.OrphanedAt == x.index) { // the latter if a restore removed it
			x.reclaimImage(*img)
		}
	}
}

package state

import (
	"bytes"
	"cmp"
	"iter"
	"strings"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
)

// TableObjects holds the Kubernetes objects that were applied.
const TableObjects Table = "objects"

const (
	objectsByKind   = 1
	objectsByJob    = 2
	objectsOwned    = 3
	objectsDeleted  = 4
	objectsByChange = 5
	objectsNaming   = 6
)

var objectSchema = declare(schema[kube.Object]{
	name: TableObjects, section: 73, noun: "object", after: countStored[kube.Object],
	key: func(o *kube.Object) string { return o.Key.String() },
	indexes: []index[kube.Object]{
		{order: compareObjects},
		{order: func(a, b *kube.Object) int {
			return cmp.Or(comparePair(a.Key.Group, a.Key.Kind, b.Key.Group, b.Key.Kind), compareObjects(a, b))
		}},
		{
			order: func(a, b *kube.Object) int {
				return cmp.Or(comparePair(a.Key.Namespace, a.Job, b.Key.Namespace, b.Job), compareObjects(a, b))
			},
			has: func(o *kube.Object) bool { return o.Job != "" },
		},
		{order: compareObjects, has: func(o *kube.Object) bool { return len(o.Owners) > 0 }},
		{order: compareObjects, has: func(o *kube.Object) bool { return o.DeleteTime != 0 }},
		{
			order: func(a, b *kube.Object) int {
				return cmp.Or(strings.Compare(a.Key.Namespace, b.Key.Namespace), cmp.Compare(b.ModifyIndex, a.ModifyIndex), compareObjects(a, b))
			},
			has: func(o *kube.Object) bool { return o.Key.Converted() },
		},
		{order: compareObjects, has: func(o *kube.Object) bool { return o.Key.Converted() && o.Key.VariablePath() == "" }},
	},
})

func compareObjects(a, b *kube.Object) int { return a.Key.Compare(b.Key) }

// Object returns an object, or nil.
func (s *Snapshot) Object(key kube.Key) *kube.Object {
	return objectSchema.tree(s, byKey).Get(func(o *kube.Object) int { return o.Key.Compare(key) })
}

// ObjectsIn yields the objects of a namespace by group, kind and name. Cluster-scoped objects are in the namespace "".
func (s *Snapshot) ObjectsIn(namespace string) iter.Seq[*kube.Object] {
	return objectSchema.tree(s, byKey).Scan(func(o *kube.Object) int { return strings.Compare(o.Key.Namespace, namespace) }, nil, false)
}

// ObjectsOfKind yields the objects of a kind by namespace and name. The namespaces "" and "*" mean all.
func (s *Snapshot) ObjectsOfKind(group, kind, namespace string) iter.Seq[*kube.Object] {
	return objectSchema.tree(s, objectsByKind).Scan(func(o *kube.Object) int {
		c := comparePair(o.Key.Group, o.Key.Kind, group, kind)
		if c != 0 || namespace == "" || namespace == model.AllNamespaces {
			return c
		}
		return strings.Compare(o.Key.Namespace, namespace)
	}, nil, false)
}

// ObjectOfJob returns the workload that a job was converted from, or nil.
func (s *Snapshot) ObjectOfJob(namespace, id string) *kube.Object {
	return objectSchema.tree(s, objectsByJob).Get(func(o *kube.Object) int { return comparePair(o.Key.Namespace, o.Job, namespace, id) })
}

// OwnedObjects yields the objects that have owners.
func (s *Snapshot) OwnedObjects() iter.Seq[*kube.Object] {
	return objectSchema.tree(s, objectsOwned).All()
}

// DeletedObjects yields the objects that wait for their finalizers.
func (s *Snapshot) DeletedObjects() iter.Seq[*kube.Object] {
	return objectSchema.tree(s, objectsDeleted).All()
}

// ObjectBasis returns the count and highest ModifyIndex of the namespace's converted objects, which show whether a conversion is out of date.
func (s *Snapshot) ObjectBasis(namespace string) kube.Basis {
	newest := objectSchema.tree(s, objectsByChange).Scan(func(o *kube.Object) int { return strings.Compare(o.Key.Namespace, namespace) }, nil, false)
	for o := range newest {
		return kube.Basis{Namespace: namespace, Count: s.storedIn(namespace).converted, Index: o.ModifyIndex}
	}
	return kube.Basis{Namespace: namespace}
}

// UnusedStore reports whether a key is that of a ConfigMap or Secret from which no job is converted. It errs on the side of false.
func (s *Snapshot) UnusedStore(key kube.Key) bool {
	if key.VariablePath() == "" || key.Name == kube.RootCA || key.Name == kube.DefaultAccount { // pods use these without naming them
		return false
	}
	name := []byte(key.Name)
	for o := range objectSchema.tree(s, objectsNaming).Scan(func(o *kube.Object) int { return strings.Compare(o.Key.Namespace, key.Namespace) }, nil, false) {
		if bytes.Contains(o.Manifest, name) || strings.Contains(o.Memo[kube.MemoPaused], key.Name) {
			return false
		}
	}
	return true
}

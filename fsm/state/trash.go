package state

import (
	"fmt"
	"iter"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/tenancy"
	"github.com/steppe-project/steppe/model/trash"
)

// TableTrash holds deleted items that can still be restored.
const TableTrash Table = "trash"

var trashSchema = declare(schema[trash.Item]{
	name: TableTrash, section: 74,
	key:     func(i *trash.Item) string { return fmt.Sprintf("%s/%d/%s/%s", i.Namespace, i.Index, i.Kind, i.Name) },
	indexes: []index[trash.Item]{{order: func(a, b *trash.Item) int { return a.Compare(b.Ref) }}},
})

// TableTrashedVolumes holds the deleted host volumes whose data has not been removed yet.
const TableTrashedVolumes Table = "trashed_volumes"

var trashedVolumeSchema = declare(keyed(TableTrashedVolumes, 84, func(v *trash.Volume) string { return v.Volume.ID }))

// TrashedVolumes yields the deleted host volumes whose data has not been removed yet.
func (s *Snapshot) TrashedVolumes() iter.Seq[*trash.Volume] { return trashedVolumeSchema.all(s) }

// TrashedVolume returns one of those, or nil.
func (s *Snapshot) TrashedVolume(id string) *trash.Volume {
	return trashedVolumeSchema.tree(s, byKey).Get(func(v *trash.Volume) int { return strings.Compare(v.Volume.ID, id) })
}

// VolumesOfItem returns the volumes that were deleted with an item.
func (s *Snapshot) VolumesOfItem(item trash.Ref) []*trash.Volume {
	return slices.Collect(seq.Filter(s.TrashedVolumes(), func(v *trash.Volume) bool { return v.Of == item }))
}

// VolumesInTrash yields the deleted volumes that an undo can bring back to a namespace.
func (s *Snapshot) VolumesInTrash(namespace string) iter.Seq[*trash.Volume] {
	return seq.Filter(s.TrashedVolumes(), func(v *trash.Volume) bool {
		return v.Of.Namespace == namespace && s.Trashed(v.Of) != nil && !s.Inherited(s.Trashed(v.Of))
	})
}

// Trashed returns the item with exactly this reference, or nil.
func (s *Snapshot) Trashed(ref trash.Ref) *trash.Item {
	return trashSchema.tree(s, byKey).Get(func(i *trash.Item) int { return i.Compare(ref) })
}

// Trash yields the trash items of a namespace, oldest first. Cluster-scoped items are in "", and "*" means all namespaces.
func (s *Snapshot) Trash(namespace string) iter.Seq[*trash.Item] {
	if namespace == model.AllNamespaces {
		return trashSchema.all(s)
	}
	return trashSchema.tree(s, byKey).Scan(func(i *trash.Item) int { return strings.Compare(i.Namespace, namespace) }, nil, false)
}

// TrashedJobs yields all versions of all jobs in the trash.
func (s *Snapshot) TrashedJobs() iter.Seq[*model.Job] {
	return func(yield func(*model.Job) bool) {
		for item := range trashSchema.all(s) {
			for _, v := range item.Jobs {
				if !yield(v.Job) {
					return
				}
			}
		}
	}
}

// Inherited reports whether a trash item comes from another namespace than the one that now has its name.
func (s *Snapshot) Inherited(item *trash.Item) bool {
	ns := s.Namespace(item.Namespace)
	return ns != nil && !ns.Owns(item.NamespaceID, item.Index)
}

// JobItem returns a job as a trash item. It returns nil for a nil job, and for a child of a periodic or parameterized job,
// which only its parent can create.
func (s *Snapshot) JobItem(job *model.Job) *trash.Item {
	if job == nil || job.IsChild() {
		return nil
	}
	item := &trash.Item{Object: s.ObjectOfJob(job.Namespace, job.ID)}
	for v := range s.JobVersions(job.Namespace, job.ID) {
		version := trash.JobVersion{Job: v}
		if v.Version == job.Version {
			version.Job = job // the current row has the status and the autoscaled counts
		}
		if text := s.Submission(v.Namespace, v.ID, v.Version); text != nil {
			version.Source = text.Text
		}
		item.Jobs = append(item.Jobs, version)
	}
	for p := range s.NetworkPolicies(Range{Namespace: job.Namespace}) {
		if p.Subject.Job == job.ID && !p.Derived() {
			item.Policies = append(item.Policies, *p)
		}
	}
	if events := s.ScalingEvents(job.Namespace, job.ID); events != nil {
		item.Origins = events.Origins
	}
	return describe(item, trash.Ref{Namespace: job.Namespace, Kind: trash.Job, Name: job.ID}, len(item.Jobs))
}

// VariableItem returns a variable as a trash item. It returns nil for a nil variable, and for one below kube.Records, which is
// deleted when it is migrated to a Kubernetes object.
func (s *Snapshot) VariableItem(v *model.SealedVariable) *trash.Item {
	if v == nil || strings.HasPrefix(v.Path, kube.Records) {
		return nil
	}
	item := &trash.Item{Variable: v}
	if key, ok := kube.KeyOfVariable(v.Namespace, v.Path); ok {
		item.Object = s.Object(key)
		item.ObjectKey = &key // kubectl shows the variable even if it has no object row
	}
	return describe(item, trash.Ref{Namespace: v.Namespace, Kind: trash.Variable, Name: v.Path}, 1+len(v.Previous))
}

// NamespaceItem returns a namespace as a trash item, or nil for a nil namespace.
func (s *Snapshot) NamespaceItem(n *tenancy.Namespace) *trash.Item {
	if n == nil {
		return nil
	}
	item := &trash.Item{Tenant: n, Object: s.Object(kube.Key{Kind: "Namespace", Name: n.Name})}
	return describe(item, trash.Ref{Kind: trash.Namespace, Name: n.Name}, 1)
}

// VolumeItem returns the trash item of a host volume.
func VolumeItem(v *model.HostVolume) *trash.Item {
	return describe(&trash.Item{Entry: trash.Entry{NodeName: v.NodeName}}, trash.Ref{Namespace: v.Namespace, Kind: trash.HostVolume, Name: v.Name}, 1)
}

// ObjectItem returns a trash item that holds only a Kubernetes object. It returns nil for a nil object and for an Event.
func ObjectItem(o *kube.Object) *trash.Item {
	if o == nil || o.Key.Group == "" && o.Key.Kind == "Event" {
		return nil
	}
	return describe(&trash.Item{Object: o}, trash.Ref{Namespace: o.Key.Namespace, Kind: trash.KindOf(o.Key), Name: o.Key.Name}, max(1, len(o.Revisions)))
}

// WholeItem is like ObjectItem, but also includes the job, variable or namespace that implements the object.
func (s *Snapshot) WholeItem(o *kube.Object) *trash.Item {
	if job := s.Job(o.Key.Namespace, o.Job); job != nil {
		return s.JobItem(job)
	}
	if v := s.Variable(o.Key.Namespace, o.Key.VariablePath()); v != nil {
		return s.VariableItem(v)
	}
	if o.Key.Group == "" && o.Key.Kind == "Namespace" {
		return s.NamespaceItem(s.Namespace(o.Key.Name))
	}
	return ObjectItem(o)
}

// ItemNamed returns the named job, variable, namespace or Kubernetes object as a trash item, or nil.
func (s *Snapshot) ItemNamed(ref trash.Ref) *trash.Item {
	switch ref.Kind {
	case trash.Job:
		return s.JobItem(s.Job(ref.Namespace, ref.Name))
	case trash.Variable:
		return s.VariableItem(s.Variable(ref.Namespace, ref.Name))
	case trash.Namespace:
		return s.NamespaceItem(s.Namespace(ref.Name))
	}
	for _, namespace := range []string{ref.Namespace, ""} {
		for o := range s.ObjectsIn(namespace) {
			if ref.Names(o.Key) {
				return s.WholeItem(o)
			}
		}
	}
	for v := range s.Variables(Range{Namespace: ref.Namespace}) {
		if key, ok := kube.KeyOfVariable(v.Namespace, v.Path); ok && ref.Names(key) {
			return s.VariableItem(v)
		}
	}
	return nil
}

// describe fills in a trash item's Entry.
func describe(item *trash.Item, ref trash.Ref, versions int) *trash.Item {
	item.Ref = ref
	item.Versions = versions
	if item.Object != nil {
		item.ObjectKey = &item.Object.Key
	}
	// Msgsize would be cheaper, but it counts omitted fields, and so differs between versions of the servers.
	encoded, _ := item.MarshalMsg(nil) // encoding a stored row cannot fail
	item.Bytes = len(encoded)
	return item
}

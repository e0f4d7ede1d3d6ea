package fsm

import (
	"slices"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/claims"
	"github.com/steppe-project/steppe/model/kube"
	"github.com/steppe-project/steppe/model/trash"
)

// A volume in the trash is only a moved row. Its data stays in the directory that its ID names, which no other volume gets, and
// the leader has the node remove it once the volume's item has left the trash.

// TrashVolume moves a volume to the trash, if it exists. It fails with conflict while the volume is claimed or being replaced, and
// if the trash has too many volumes. No value.
type TrashVolume struct{ ID string }

func (c *TrashVolume) apply(x *tx) (result, error) {
	v := x.Volume(c.ID)
	if v == nil {
		return nil, nil
	}
	if saved := x.BackupVolume(v.ID); x.VolumeCopies(v.ID).Move.Active() || v.Closed == "" && saved != nil && saved.Restore.Pending() {
		return nil, model.Errorf(model.CodeConflict, "volume %q is being moved or restored: see steppe volume status", v.Name)
	}
	others := slices.Collect(seq.Filter(x.Trash(v.Namespace), func(item *trash.Item) bool { return item.Kind == trash.HostVolume && !x.Inherited(item) }))
	if len(others) >= trash.MaxVolumes {
		return nil, model.Errorf(model.CodeConflict, "the trash of namespace %q has %d volumes, and takes no more: "+
			"erase some with steppe undo -erase volume NAME, or this one with -forever", v.Namespace, len(others))
	}
	if _, err := (&DeleteVolume{ID: v.ID}).apply(x); err != nil {
		return nil, err
	}
	item := state.VolumeItem(v)
	x.discard(item)
	x.Put(&trash.Volume{Volume: *v, Of: item.Ref, Siblings: x.siblingsOf(v)})
	return nil, nil
}

// MoveTrashedVolume records the node that now has the data of a volume, if that is in the trash. No value.
type MoveTrashedVolume struct{ ID, NodeID, NodeName, HostPath string }

func (c *MoveTrashedVolume) apply(x *tx) (result, error) {
	if v := x.TrashedVolume(c.ID); v != nil {
		next := *v
		next.Volume.NodeID, next.Volume.NodeName, next.Volume.HostPath, next.Volume.OnFirstUse = c.NodeID, c.NodeName, c.HostPath, false
		x.Put(&next)
	}
	return nil, nil
}

// siblingsOf returns the IDs of the other volumes that have had a volume's name at the same time as it.
func (x *tx) siblingsOf(v *model.HostVolume) (ids []string) {
	for _, other := range x.VolumesNamed(v.Namespace, v.Name) {
		ids = append(ids, other.ID)
	}
	for other := range x.TrashedVolumes() {
		if slices.Contains(other.Siblings, v.ID) {
			ids = append(ids, other.Volume.ID)
		}
	}
	return ids
}

// successorOf returns a volume that has taken the place of a deleted one, or nil. With both, a job could start on the wrong data.
func successorOf(snap *state.Snapshot, v *trash.Volume) *model.HostVolume {
	for _, other := range snap.VolumesNamed(v.Volume.Namespace, v.Volume.Name) {
		if other.NodeID == v.Volume.NodeID || !slices.Contains(v.Siblings, other.ID) {
			return other
		}
	}
	return snap.Volume(v.Volume.ID)
}

func checkVolumeReturns(snap *state.Snapshot, item *trash.Item) error {
	volumes := snap.VolumesOfItem(item.Ref)
	if len(volumes) == 0 {
		return model.Errorf(model.CodeConflict, "this cluster does not have the data of the %s: take it from a backup with steppe volume restore", item.Label())
	}
	for _, v := range volumes {
		if other := successorOf(snap, v); other != nil {
			return model.Errorf(model.CodeConflict, "a new %s exists on node %s, and undo replaces nothing: delete it first, "+
				"which moves it to the trash, and then choose the earlier one with -index %d", item.Label(), other.NodeName, item.Index)
		}
	}
	return snap.BackupConfig().CheckOwnsVolumes()
}

// discardVolumes moves the host volumes of a namespace to the trash, if the namespace is being deleted through the Kubernetes API.
func (x *tx) discardVolumes(namespace string) error {
	o := x.Object(kube.Key{Kind: "Namespace", Name: namespace})
	if o == nil || o.DeleteTime == 0 || !x.follows(namespaceTakesVolumes) {
		return nil
	}
	return x.trashVolumes(slices.Collect(x.Volumes(state.Range{Namespace: namespace})), trash.Ref{Kind: trash.Namespace, Name: namespace, Index: x.index})
}

// discardClaim moves the volume of a claim to the trash. The item of a StatefulSet's claim has only a name.
// If it fails, it has changed nothing.
func (x *tx) discardClaim(ref kube.Ref) error {
	if ref.Volume == "" {
		return nil
	}
	volumes := x.VolumesNamed(ref.Key.Namespace, ref.Volume)
	for _, v := range volumes {
		for a := range x.Claimants(v) {
			return x.volumeInUse(v.Name, a)
		}
		if err := x.checkSettled(v); err != nil {
			return err
		}
	}
	item := state.ObjectItem(&kube.Object{Key: kube.Key{Namespace: ref.Key.Namespace, Kind: "PersistentVolumeClaim", Name: ref.Key.Name}})
	item.Object = nil
	if row := x.Object(ref.Key); row != nil && x.follows(claimsGoToTrash) && row.IsPlainClaim() {
		item = state.ObjectItem(row)
	}
	x.discard(item)
	return x.trashVolumes(volumes, item.Ref)
}

func (x *tx) trashVolumes(volumes []*model.HostVolume, of trash.Ref) error {
	for _, v := range volumes {
		if err := x.checkSettled(v); err != nil {
			return err
		}
		x.Delete(v)
		x.abandonCopies(v.ID)
		x.Put(&trash.Volume{Volume: *v, Of: of})
	}
	return nil
}

// checkSettled refuses a volume of which the trash would not keep the newest data.
func (x *tx) checkSettled(v *model.HostVolume) error {
	copies, n := x.VolumeCopies(v.ID), x.Node(v.NodeID)
	if claims.InTransit(v) || copies.Move.Active() || copies.Standby != nil && (n == nil || !serves(n)) {
		return model.Errorf(model.CodeConflict, "volume %q is being moved or restored, or its standby may be the last copy: see steppe volume status", v.Name)
	}
	return nil
}

// holdsVolumes reports whether data would be lost with an item. Other deletions do not displace such an item.
func (x *tx) holdsVolumes(item *trash.Item) bool {
	holds := func(v *trash.Volume) bool { // erasing a namespace erases its trash too
		return v.Of == item.Ref || item.Tenant != nil && v.Of.Namespace == item.Name && x.Trashed(v.Of) != nil
	}
	ofClaim := item.ObjectKey != nil && (item.Object == nil || item.ObjectKey.Kind == kube.ClaimKind)
	return item.Kind == trash.HostVolume || (item.Tenant != nil || ofClaim) && seq.Any(x.TrashedVolumes(), holds)
}

// reviveVolumes brings back the volumes that were deleted with an item, but none whose place another has taken.
func (x *tx) reviveVolumes(item trash.Ref) {
	for _, v := range seq.Select(x.VolumesOfItem(item), func(v *trash.Volume) bool { return successorOf(&x.Snapshot, v) == nil }) {
		x.Delete(v)
		back := v.Volume
		if back.Closed == claims.Released {
			back.Closed = ""
		}
		x.putVolume(back)
	}
}

package fsm

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/claims"
	"github.com/steppe-project/steppe/model/images"
	"github.com/steppe-project/steppe/model/trash"
)

// discard puts an item, which may be nil, into the trash. The caller deletes its rows.
func (x *tx) discard(item *trash.Item) {
	if item != nil && x.follows(deletionsGoToTrash) {
		item.Index, item.DeleteTime = x.index, x.time
		item.Set, item.NamespaceID = x.pruner, cmp.Or(item.NamespaceID, x.NamespaceID(item.Namespace))
		x.Put(item)
	}
}

// erase removes an item from the trash. Erasing a namespace also erases the trash items in it, which keeps the total size bounded.
func (x *tx) erase(item *trash.Item) {
	x.Delete(item)
	if item.Tenant != nil {
		deleteAll(x.Txn, seq.Filter(x.Trash(item.Name), func(in *trash.Item) bool {
			return in.Index <= item.Index && item.Tenant.Owns(in.NamespaceID, in.Index)
		}))
	}
}

// eraseNamed erases all trash items with a given name, and returns the newest of them, or nil.
func (x *tx) eraseNamed(namespace, kind, name string) (newest *trash.Item) {
	x.eraseFromReleases(namespace, kind, name)
	for _, item := range slices.Collect(x.Trash(namespace)) {
		if item.Kind == kind && item.Name == name && !x.Inherited(item) {
			x.erase(item)
			newest = item
		}
	}
	return newest
}

// boundTrash makes room for the items that a command has added to the trash. It fails the command if those items alone exceed the limit.
func (x *tx) boundTrash(changes []state.Change) error {
	var added map[string][]*trash.Item
	for i := range changes {
		if item, ok := changes[i].After.(*trash.Item); ok {
			seq.Put(&added, item.Namespace, append(added[item.Namespace], item))
		}
	}
	if added == nil {
		return nil
	}
	for _, namespace := range seq.SortedKeys(added) {
		if err := x.makeRoom(namespace, added[namespace]); err != nil {
			return err
		}
	}
	return nil
}

func (x *tx) makeRoom(namespace string, added []*trash.Item) error {
	stays := map[*trash.Item]bool{}
	needed, total := 0, 0
	for _, item := range added {
		if !item.Collected {
			stays[item] = true
			needed += item.Weight()
		}
	}
	if needed > trash.MaxBytes {
		largest := slices.MaxFunc(added, func(a, b *trash.Item) int { return a.Bytes - b.Bytes })
		return model.Errorf(model.CodeConflict,
			"nothing was deleted, because it could not be undone: it has %.1f MiB, and the trash of a namespace holds %d MiB. "+
				"The largest part is the %s. Delete less at once, or erase it with -forever of steppe job delete, "+
				"var purge or namespace delete (?forever=true)",
			float64(needed)/(1<<20), trash.MaxBytes>>20, largest.Label())
	}
	for item := range x.Trash(namespace) {
		total += item.Weight()
	}
	if total > trash.MaxBytes {
		candidates := slices.Collect(seq.Filter(x.Trash(namespace), func(item *trash.Item) bool { return !stays[item] && !x.holdsVolumes(item) }))
		displaced := trash.Displaced(candidates, total-trash.MaxBytes)
		for _, item := range displaced {
			x.erase(item)
		}
		x.reportDisplaced(namespace, seq.Select(displaced, func(item *trash.Item) bool { return !item.Collected }))
	}
	return nil
}

// reportDisplaced raises an alert about items that were erased before their time, unless one fires for the namespace already.
// The leader's rules could not tell such an item from one that a user has erased. They end the alert.
func (x *tx) reportDisplaced(namespace string, items []*trash.Item) {
	key := alert.TrashFull + "/" + namespace
	if len(items) == 0 || !x.follows(fullTrashAlerts) || seq.Any(x.AlertsAbout(key), (*alert.Alert).Fires) {
		return
	}
	subject, next := "the trash of the cluster", "steppe undo"
	if namespace != "" {
		subject, next = "the trash of namespace "+namespace, "steppe undo -namespace "+namespace
	}
	names := seq.Abridge(seq.Map(items, func(item *trash.Item) string { return item.Label() }), 5)
	cause := fmt.Sprintf("it holds only %d MiB, and erases items before their time, beginning with %s", trash.MaxBytes>>20, strings.Join(names, ", "))
	x.Put(&alert.Alert{
		ID: claims.DerivedID(fmt.Sprint(x.index), key), Key: key, Kind: alert.TrashFull, Severity: alert.Warning, Namespace: namespace,
		NamespaceID: x.NamespaceID(namespace), Subject: subject, Cause: alert.Line(cause, alert.MaxText), Next: next,
		StartedAt: x.time, CreateIndex: x.index, ModifyIndex: x.index,
	})
}

// EraseTrash removes items from the trash for good. Those that are gone already are ignored. No value.
type EraseTrash struct {
	Items []trash.Ref
	// Volumes are the IDs of trashed volumes whose data has been removed.
	Volumes []string `msg:",omitempty"`
}

func (c *EraseTrash) apply(x *tx) (result, error) {
	for _, v := range slices.Collect(x.TrashedVolumes()) {
		if slices.Contains(c.Volumes, v.Volume.ID) {
			x.Delete(v)
		}
	}
	for _, ref := range c.Items {
		if item := x.Trashed(ref); item != nil {
			x.erase(item)
			if ref.Kind == trash.Job && x.Job(ref.Namespace, ref.Name) == nil || ref.Kind == trash.Variable && x.Variable(ref.Namespace, ref.Name) == nil {
				x.eraseFromReleases(ref.Namespace, ref.Kind, ref.Name)
			}
		}
	}
	return nil, nil
}

// Undelete restores a deleted item. It fails with not_found if the item is no longer in the trash, with conflict if
// CheckUndelete fails, and with any error from recreating the item's content. Value: *trash.Entry.
type Undelete struct {
	// Item is the item to restore. It comes from the trash, unless its Index is 0, which means that it comes from a snapshot.
	Item trash.Item
	// Register registers the item's job after its earlier versions are restored. It has already passed admission.
	Register *RegisterJob
	// Effects, if set, has the changes to other jobs and policies that the item entails.
	Effects *WriteObjects
	// Images are the loaded images that the item's job used in the snapshot, if the item comes from a snapshot.
	Images []*images.Image `msg:",omitempty"`
}

func (c *Undelete) apart() string {
	if c.Item.ObjectKey != nil {
		return c.Effects.apart()
	}
	return c.Item.Kind + " " + c.Item.Namespace + " " + c.Item.Name
}

// CheckUndelete refuses an item whose name is taken, or whose namespace is gone.
func CheckUndelete(snap *state.Snapshot, item *trash.Item) error {
	const advice = "exists, and undo replaces nothing: delete it first, which moves it to the trash, and then choose the earlier one with -index or -from"
	switch {
	case item.Namespace != "" && snap.Namespace(item.Namespace) == nil:
		return model.Errorf(model.CodeConflict, "the namespace %q of the %s is deleted too: first run steppe undo namespace %[1]s",
			item.Namespace, item.Label())
	case item.Kind == trash.Job && snap.Job(item.Namespace, item.Name) != nil,
		item.Kind == trash.Variable && snap.Variable(item.Namespace, item.Name) != nil,
		item.Kind == trash.Namespace && snap.Namespace(item.Name) != nil:
		return model.Errorf(model.CodeConflict, "a %s %s", item.Label(), advice)
	case takenByApp(snap, item):
		return model.Errorf(model.CodeConflict, "a new app %q exists, and undo replaces nothing: delete it first with steppe app delete, "+
			"and then choose the earlier one with -index %d", appOf(item), item.Index)
	case item.Kind == trash.HostVolume:
		return checkVolumeReturns(snap, item)
	case item.ObjectKey != nil && (snap.Object(*item.ObjectKey) != nil || snap.Variable(item.Namespace, item.ObjectKey.VariablePath()) != nil):
		return model.Errorf(model.CodeConflict, "the %s %q %s", item.ObjectKey.Kind, item.ObjectKey.Name, advice)
	}
	return nil
}

func (c *Undelete) apply(x *tx) (result, error) {
	item := &c.Item
	if item.Index != 0 && x.Trashed(item.Ref) == nil {
		return nil, model.Errorf(model.CodeNotFound, "the %s is no longer in the trash", item.Label())
	}
	if err := CheckUndelete(&x.Snapshot, item); err != nil {
		return nil, err
	}
	if c.Effects != nil && c.Effects.Stale(&x.Snapshot) {
		return nil, model.Errorf(model.CodeConflict, "the Kubernetes objects of the namespace have changed meanwhile; try again")
	}
	x.Delete(item)
	if err := c.restoreContent(x); err != nil {
		return nil, err
	}
	if c.Effects != nil {
		if _, err := c.Effects.apply(x); err != nil {
			return nil, err
		}
	}
	if o := item.Object; o != nil {
		o.CreateIndex = 0 // treat the object as new, so that existing objects win port conflicts
		x.stamp(o)
		return &item.Entry, x.putObject(o)
	}
	return &item.Entry, nil
}

func (c *Undelete) restoreContent(x *tx) error {
	switch item := &c.Item; {
	case c.Register != nil:
		return c.restoreJob(x)
	case item.Variable != nil:
		v := item.Variable
		if !x.knowsKey(v.KeyID) {
			return model.Errorf(model.CodeUnavailable, "the key of variables changed during the write; try again")
		}
		v.ModifyIndex = x.index
		x.Put(v)
		x.announceUsers(v.Namespace, v.Path, x.index)
	case item.Kind == trash.App:
		return x.reviveApp(item)
	case item.Tenant != nil:
		return c.restoreNamespace(x)
	case item.Kind == trash.HostVolume:
		x.reviveVolumes(item.Ref)
	case x.holdsVolumes(item):
		x.reviveVolumes(item.Ref)
		if x.holdsVolumes(item) {
			return model.Errorf(model.CodeConflict, "the claim %q has a new volume, and undo replaces nothing: stop its pod, and delete that claim first",
				item.Name)
		}
	}
	return nil
}

// restoreNamespace brings a namespace back with its ID, and so with its rights, its trash and its history.
func (c *Undelete) restoreNamespace(x *tx) error {
	item, next := &c.Item, *c.Item.Tenant
	if next.Name == "" || next.Name == model.AllNamespaces {
		return model.Errorf(model.CodeInvalid, "a namespace needs a name")
	}
	next.Origin = ""
	if !x.follows(undoKeepsNamespaceID) {
		next.ID, next.Merged = "", nil
	}
	if err := x.putNamespace(next); err != nil || item.Index == 0 { // the indexes in a snapshot may be another cluster's
		return err
	}
	item.Tenant.ModifyIndex = x.index
	item.Tenant.Absorb(x.Txn.Namespace(next.Name))
	if item.NameReused {
		item.Tenant.Since = x.index
	}
	x.Put(item.Tenant)
	x.reviveNamespace(item)
	return nil
}

// restoreJob writes a job's history, and then registers it.
func (c *Undelete) restoreJob(x *tx) error {
	for i, v := range c.Item.Jobs {
		if v.Job == nil || c.Register.Job == nil || v.Job.Namespace != c.Register.Job.Namespace || v.Job.ID != c.Register.Job.ID {
			return model.Errorf(model.CodeInvalid, "the versions of the %s are not those of one job", c.Item.Label())
		}
		if i == 0 && v.Job.Stop && v.Job.VersionTag == nil && len(c.Item.Jobs) > 1 {
			continue // Register re-adds the stopped version; a duplicate would break "job start"
		}
		// Treat the job as new, so that the deleted job's allocations are not mistaken for its own.
		v.Job.CreateIndex, v.Job.ModifyIndex = x.index, x.index
		x.PutVersion(v.Job)
		if v.Source != nil {
			x.Put(&state.Submission{Namespace: v.Job.Namespace, JobID: v.Job.ID, Version: v.Job.Version, Index: x.index, Text: v.Source})
		}
	}
	if _, err := c.Register.apply(x); err != nil {
		return err
	}
	if err := x.reviveRecordOf(&c.Item); err != nil {
		return err
	}
	switch {
	case len(c.Item.Jobs) == 0:
	case len(c.Images) > 0:
		x.reviveImages(c.Images, c.Item.Jobs[0].Job)
	default:
		x.carryImages(c.Item.Jobs[0].Job)
	}
	if len(c.Item.Origins) > 0 {
		x.Put(&state.ScalingEvents{
			Namespace: c.Item.Namespace, JobID: c.Item.Name, Groups: map[string][]*model.ScalingEvent{}, Origins: c.Item.Origins, ModifyIndex: x.index,
		})
	}
	return nil
}

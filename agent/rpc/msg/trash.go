package msg

import (
	"fmt"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/rewind"
	"github.com/steppe-project/steppe/model/trash"
)

// Methods for the trash. CheckTrash defines the permission that each item requires.
var (
	TrashList  = rpc.Method[StatusRequest, TrashListResponse]{Name: "Trash.List", Forward: rpc.LeaderOrStale, Needs: rpc.HandlerDecides}
	TrashUndo  = rpc.Method[TrashRequest, TrashResponse]{Name: "Trash.Undo", Forward: rpc.Leader, Keyed: true, Needs: rpc.HandlerDecides.Undoable()}
	TrashErase = rpc.Method[TrashRequest, WriteMeta]{Name: "Trash.Erase", Forward: rpc.Leader, Keyed: true, Needs: rpc.HandlerDecides}
	// SnapshotTake restores a single item from a snapshot archive. The first chunk names the item.
	SnapshotTake = rpc.StreamMethod[Chunk, TrashResponse]{Name: "Operator.SnapshotTake", Forward: rpc.Leader, Needs: rpc.Management}
	// SnapshotPlan says what SnapshotRestore would change.
	SnapshotPlan = rpc.StreamMethod[Chunk, rewind.Plan]{Name: "Operator.SnapshotPlan", Forward: rpc.Leader, Needs: rpc.Management}
)

// TrashListResponse lists the deleted items that can still be restored, newest first. It covers one namespace and the cluster-scoped items.
type TrashListResponse struct {
	QueryMeta
	Entries []trash.Entry
}

// TrashRequest identifies a deleted item in the trash. Noun is the item's kind; the field has that name so that the audit log records it.
type TrashRequest struct {
	WriteOptions
	Noun, Name string
	Index      uint64
}

// Ref returns what the request names.
func (r *TrashRequest) Ref() trash.Ref {
	return trash.Ref{Namespace: r.RequestNamespace(), Kind: r.Noun, Name: r.Name, Index: r.Index}
}

// TrashResponse is the result of restoring a deleted item.
type TrashResponse struct {
	WriteMeta
	Restored trash.Restored
}

// CheckTrash refuses a caller that may not see (acl.List), restore (acl.Write) or erase (acl.Destroy) an item. These need the
// same permissions as listing, creating or deleting the original.
func CheckTrash(who *acl.Principal, e *trash.Entry, c acl.Capability) error {
	switch {
	case who.Management:
		return nil
	case e.Kind == trash.Namespace:
		return rpc.Denied(who, "a management token")
	case e.Kind == trash.Variable:
		if who.MayVariable(e.Namespace, e.Name, c) {
			return nil
		}
		return rpc.Denied(who, fmt.Sprintf("variables:%s on %q in %q", c, e.Name, e.Namespace))
	case e.Kind == trash.HostVolume:
		needs := map[acl.Capability]acl.Capability{acl.List: acl.HostVolumeRead, acl.Write: acl.HostVolumeCreate, acl.Destroy: acl.HostVolumeDelete}
		return named(needs[c]).Check(who, e.Namespace)
	case e.Kind != trash.Job && e.ObjectKey != nil:
		if c == acl.List {
			c = acl.Read
		}
		return CheckObject(who, *e.ObjectKey, c)
	case c == acl.List:
		return named(acl.ListJobs, acl.ReadJob).Check(who, e.Namespace)
	case c == acl.Destroy:
		return named(acl.SubmitJob, acl.PurgeJob).Check(who, e.Namespace)
	}
	return JobRegister.Needs.Check(who, e.Namespace)
}

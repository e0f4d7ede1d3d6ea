package proposal

import (
	"context"
	"slices"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/keylock"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/tenancy"
)

// namespaceShare is the divisor that derives a namespace's storage limit from the cluster's, so that one team cannot use up all storage.
const namespaceShare = 3

// growing returns the namespaces in which a command may increase the stored user data. bytes is false for commands that are
// exempt from the byte limit: they must work in a full namespace, and their growth is small or bounded by the limit on job versions.
func growing(body fsm.Body) (namespaces []string, bytes bool) {
	switch c := body.(type) {
	case *fsm.ScaleJob:
		return []string{c.Namespace}, false
	case *fsm.RevertJob:
		return []string{c.Namespace}, false
	case *fsm.RegisterJob:
		return []string{c.Job.Namespace}, true
	case *fsm.DispatchJob:
		return []string{c.Namespace}, true
	case *fsm.PutVariable:
		return []string{c.Namespace}, true
	case *fsm.AcquireLock:
		return []string{c.Put.Namespace}, true
	case *fsm.PutVolume:
		return []string{c.Volume.Namespace}, true
	case *fsm.PutCSIVolume:
		return []string{c.Volume.Namespace}, true
	case *fsm.PutNetworkPolicy:
		return []string{c.Policy.Namespace}, true
	case *fsm.PutImage:
		if c.Pushed != nil {
			return []string{c.Namespace}, true
		}
	case *fsm.Undelete:
		return []string{c.Item.Namespace}, true
	case *fsm.BeginRestore:
		return []string{c.Volume.Namespace}, false
	case *fsm.AddReplica:
		return []string{c.Pair.Namespace}, false
	case *fsm.BeginRestores:
		return seq.Map(c.Restores, func(r fsm.BeginRestore) string { return r.Volume.Namespace }), false
	}
	return nil, true
}

// storageQuota returns the quota of a namespace if that quota has a storage limit, and nil otherwise.
func (w Writer) storageQuota(snap *state.Snapshot, namespace string) *tenancy.Quota {
	if ns := snap.Namespace(namespace); ns != nil && ns.Quota != "" {
		if quota := snap.Quota(ns.Quota); quota != nil && quota.Limit(w.Store.Limits.Region).LimitsStored() {
			return quota
		}
	}
	return nil
}

// fullness returns an error if a namespace has reached its limit on stored bytes, and nil otherwise.
func (w Writer) fullness(snap *state.Snapshot, namespace string) error {
	const remedy = "delete what is not needed, or give the servers more memory or a higher state_limit_mb"
	switch limit, own := w.Store.Limits.Bytes, snap.Stored(namespace); {
	case limit == 0:
	case own.Bytes >= limit/namespaceShare:
		return model.Errorf(model.CodeConflict, "namespace %q stores %d MB of jobs, variables and objects, and the limit for one namespace is %d MB: %s",
			namespace, own.MB(), limit/namespaceShare>>20, remedy)
	case snap.StoredBytes() >= limit:
		return model.Errorf(model.CodeConflict, "the cluster has reached its limit of %d MB of jobs, variables and objects: %s", limit>>20, remedy)
	}
	return nil
}

// quotaTurns serializes the writes under each quota, so that two cannot claim the same free space. A fork of the state has separate locks.
var quotaTurns keylock.Set[quotaOfStore]

type quotaOfStore struct {
	store *state.Store
	name  string
	// volumes have turns of their own, so that a slow node or plugin holds up no other write.
	volumes bool
}

// writesVolume reports whether a command records a volume, which has been made by then.
func writesVolume(body fsm.Body) bool {
	return fsm.KindOf(body) == fsm.KindPutVolume || fsm.KindOf(body) == fsm.KindPutCSIVolume
}

func addsVolumes(body fsm.Body) bool {
	switch body.(type) {
	case *fsm.BeginRestore, *fsm.BeginRestores, *fsm.AddReplica:
		return true
	}
	return writesVolume(body)
}

// HoldRoom is like CheckRoom, but also blocks other writes under the same quota until release is called. Propose calls it,
// except for volumes, whose handlers call it before they create the volume.
func (w Writer) HoldRoom(ctx context.Context, body fsm.Body) (release func(), err error) {
	release = func() {}
	if namespaces, _ := growing(body); len(namespaces) > 0 {
		if quota := w.storageQuota(w.Store.Snapshot(), namespaces[0]); quota != nil {
			if release, err = quotaTurns.Lock(ctx, quotaOfStore{w.Store, quota.Name, addsVolumes(body)}); err != nil {
				return nil, err
			}
		}
	}
	if err := w.CheckRoom(body); err != nil {
		release()
		return nil, err
	}
	return release, nil
}

// CheckRoom refuses a command that would store more than a quota or the servers' memory allows. A write that stores no more
// than before always passes. For WriteObjects, the caller names the namespaces.
func (w Writer) CheckRoom(body fsm.Body, namespaces ...string) error {
	before := w.Store.Snapshot()
	own, countsBytes := growing(body)
	namespaces = slices.Concat(namespaces, own)
	slices.Sort(namespaces)
	var after *state.Snapshot
	for _, namespace := range slices.Compact(namespaces) {
		quota, full := w.storageQuota(before, namespace), w.fullness(before, namespace)
		if quota == nil && full == nil {
			continue
		}
		if after == nil {
			after = w.Rehearse(before, body)
		}
		if full != nil && countsBytes && after.Stored(namespace).Bytes > before.Stored(namespace).Bytes {
			return full
		}
		if quota == nil {
			continue
		}
		was, is := fsm.StoredUnder(before, quota.Name), fsm.StoredUnder(after, quota.Name)
		if !countsBytes {
			is.Bytes = was.Bytes
		}
		if err := quota.CheckStored(w.Store.Limits.Region, was, is); err != nil {
			return err
		}
	}
	return nil
}

// Rehearse dry-runs a command, and returns the resulting state. A command that fails leaves the state unchanged, and will fail
// again when it is proposed.
func (w Writer) Rehearse(snap *state.Snapshot, body fsm.Body) *state.Snapshot {
	cmd, err := fsm.NewCommand(body)
	if err != nil {
		return snap
	}
	fork := w.Store.Fork(snap)
	fsm.NewAt(fork, fork.MaxLevel()).Apply(fsm.Entry{Index: snap.Index() + 1, Commands: []fsm.Command{cmd}})
	return fork.Snapshot()
}

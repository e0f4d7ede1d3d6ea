package fsm

import (
	"maps"
	"slices"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// PutCSIVolume creates or updates a CSI volume, whose secrets the leader has sealed. It fails with invalid for a
// missing namespace, and with conflict if ModifyIndex is stale or another volume stands for the same storage. No
// value.
type PutCSIVolume struct{ Volume model.CSIVolume }

func (c *PutCSIVolume) apply(x *tx) (result, error) {
	v := c.Volume
	if v.ID == "" || len(v.Secrets) > 0 || x.Txn.Namespace(v.Namespace) == nil {
		return nil, model.Errorf(model.CodeInvalid, "volume %q needs an id, sealed secrets and a namespace that exists", v.ID)
	}
	now := x.CSIVolume(v.Namespace, v.ID)
	if now == nil && v.ModifyIndex != 0 || now != nil && now.ModifyIndex != v.ModifyIndex {
		return nil, model.Errorf(model.CodeConflict, "volume %q changed meanwhile; try again", v.ID)
	}
	if now == nil || now.ExternalID != v.ExternalID {
		if err := x.checkOwnStorage(&v); err != nil {
			return nil, err
		}
	}
	v.Jobs = nil
	if now != nil {
		v.Jobs = now.Jobs
	}
	x.putCSIVolume(v)
	return nil, nil
}

// checkOwnStorage refuses to register the same plugin volume twice, which would allow a second writer. NFS shares are exempt:
// they have no attachments, and are often used from several namespaces.
func (x *tx) checkOwnStorage(v *model.CSIVolume) error {
	if v.PluginID == model.NFSPlugin || v.ExternalID == "" {
		return nil
	}
	for other := range x.CSIVolumes(state.Range{}) {
		if other.PluginID != v.PluginID || other.ExternalID != v.ExternalID {
			continue
		}
		known := "in another namespace"
		if other.Namespace == v.Namespace {
			known = "as volume " + other.ID
		}
		return model.Errorf(model.CodeConflict, "the volume %q of plugin %s is registered already %s: give volume %q another name or external_id",
			v.ExternalID, v.PluginID, known, v.ID)
	}
	return nil
}

func (x *tx) putCSIVolume(v model.CSIVolume) {
	v.ModifyIndex, v.ModifyTime = x.index, x.time
	if v.CreateIndex == 0 {
		v.CreateIndex, v.CreateTime = x.index, x.time
	}
	x.Put(&v)
}

// putClaimedVolume writes a volume that an allocation of a job is about to claim, and removes from v.Jobs the other jobs that
// have no allocations left. If only Jobs changes, ModifyIndex is kept, so that a write that is waiting for the plugin does not
// fail with a conflict.
func (x *tx) putClaimedVolume(v model.CSIVolume, jobID string) {
	v.Jobs = seq.Select(v.Jobs, func(id string) bool {
		return id == jobID || seq.Any(x.AllocsByJob(v.Namespace, id), func(*model.Allocation) bool { return true })
	})
	now := x.CSIVolume(v.Namespace, v.ID)
	if now == nil || now.RequestedCapacityMin != v.RequestedCapacityMin || now.SecretsFrom != v.SecretsFrom || !maps.Equal(now.Parameters, v.Parameters) {
		x.putCSIVolume(v)
		return
	}
	next := *now
	next.Jobs = v.Jobs
	x.Put(&next)
}

// DeleteCSIVolume removes a CSI volume's record, if it exists. With Begin it only blocks new claims, so that the plugin can
// delete the data. It fails with conflict while an allocation holds the volume. Unless Force is set, it also fails while the
// volume is attached. It returns no value.
type DeleteCSIVolume struct {
	Namespace, ID string
	Begin, Force  bool
}

func (c *DeleteCSIVolume) apply(x *tx) (result, error) {
	v := x.CSIVolume(c.Namespace, c.ID)
	if v == nil {
		return nil, nil
	}
	for a := range x.CSIHolders(v) {
		return nil, x.volumeInUse(v.ID, a)
	}
	attachments := slices.Collect(x.CSIAttachments(v))
	if len(attachments) > 0 && (c.Begin || !c.Force) {
		a := attachments[0]
		return nil, model.Errorf(model.CodeConflict,
			"volume %q is still attached to node %s: steppe volume status says why, and steppe volume deregister -force forgets it anyway",
			v.ID, a.NodeName)
	}
	if c.Begin {
		closed := *v
		closed.State = model.VolumeDeleting
		x.putCSIVolume(closed)
		return nil, nil
	}
	for _, a := range attachments {
		x.Delete(a)
	}
	x.Delete(v)
	return nil, nil
}

// PutAttachment writes the attachment of a CSI volume to a node, or with Delete removes it. It fails with conflict
// if ModifyIndex is stale, if the volume is not ready, or if the volume's attachment to another node excludes this
// one. No value.
type PutAttachment struct {
	Attachment model.CSIAttachment
	Delete     bool
}

func (c *PutAttachment) apply(x *tx) (result, error) {
	a := c.Attachment
	v, now := x.CSIVolume(a.Namespace, a.VolumeID), x.CSIAttachment(a.Namespace, a.VolumeID, a.NodeID)
	switch {
	case v == nil || v.State != model.VolumeReady:
		return nil, model.Errorf(model.CodeConflict, "volume %q is not ready", a.VolumeID)
	case now == nil && (a.ModifyIndex != 0 || c.Delete), now != nil && now.ModifyIndex != a.ModifyIndex:
		return nil, model.Errorf(model.CodeConflict, "the attachment of volume %q to node %s changed meanwhile; try again", a.VolumeID, a.NodeName)
	case c.Delete:
		x.Delete(now)
		return nil, nil
	}
	if other := x.ConflictingAttachment(v, &a); other != nil {
		return nil, model.Errorf(model.CodeConflict, "volume %q is attached to node %s", a.VolumeID, other.NodeName)
	}
	a.CreateIndex, a.ModifyIndex, a.ModifyTime = x.index, x.index, x.time
	if now != nil {
		a.CreateIndex = now.CreateIndex
	}
	if now != nil && now.State == a.State {
		a.ModifyTime = now.ModifyTime
	}
	x.Put(&a)
	return nil, nil
}

package state

import (
	"cmp"
	"iter"
	"strings"

	"github.com/steppe-project/steppe/model"
)

// The tables of CSI volumes.
const (
	TableCSIVolumes  Table = "csi_volumes"
	TableAttachments Table = "csi_attachments"
)

const attachmentsByNode = 1

var (
	csiVolumeSchema = declare(namespaced(TableCSIVolumes, 57, func(v *model.CSIVolume) (string, string) {
		return v.Namespace, v.ID
	}).called("volume").counted())
	attachmentSchema = declare(schema[model.CSIAttachment]{
		name: TableAttachments, section: 58,
		key: func(a *model.CSIAttachment) string { return attachmentKey(a.Namespace, a.VolumeID, a.NodeID) },
		indexes: []index[model.CSIAttachment]{
			{order: func(a, b *model.CSIAttachment) int {
				return cmp.Or(compareVolume(a, b), strings.Compare(a.NodeID, b.NodeID))
			}},
			{order: func(a, b *model.CSIAttachment) int {
				return cmp.Or(strings.Compare(a.NodeID, b.NodeID), compareVolume(a, b))
			}},
		},
	})
)

func attachmentKey(namespace, volumeID, nodeID string) string {
	return namespace + "/" + volumeID + "/" + nodeID
}

func compareVolume(a, b *model.CSIAttachment) int {
	return comparePair(a.Namespace, a.VolumeID, b.Namespace, b.VolumeID)
}

// TopicAttachment returns a topic that fires when the attachment of a volume to a node changes.
func TopicAttachment(namespace, volumeID, nodeID string) Topic {
	return TopicKey(TableAttachments, attachmentKey(namespace, volumeID, nodeID))
}

// CSIVolume returns a CSI volume, or nil.
func (s *Snapshot) CSIVolume(namespace, id string) *model.CSIVolume {
	return csiVolumeSchema.getIn(s, namespace, id)
}

// CSIVolumes yields CSI volumes by namespace and id.
func (s *Snapshot) CSIVolumes(r Range) iter.Seq[*model.CSIVolume] {
	return scanNamespaced(csiVolumeSchema.tree(s, byKey), func(v *model.CSIVolume) (string, string) { return v.Namespace, v.ID }, r)
}

// CSIClaimants yields the allocations with a claim on a volume, also those that have ended.
func (s *Snapshot) CSIClaimants(v *model.CSIVolume) iter.Seq[*model.Allocation] {
	return func(yield func(*model.Allocation) bool) {
		for _, job := range v.Jobs {
			for a := range s.AllocsByJob(v.Namespace, job) {
				if len(a.CSIClaims(v.ID)) > 0 && !yield(a) {
					return
				}
			}
		}
	}
}

// CSIHolders yields the allocations that use a volume or are about to. A stopped allocation counts until its node reports that
// it has ended, or goes down.
func (s *Snapshot) CSIHolders(v *model.CSIVolume) iter.Seq[*model.Allocation] {
	return func(yield func(*model.Allocation) bool) {
		for a := range s.CSIClaimants(v) {
			if a.ClientTerminal() {
				continue
			}
			n := s.Node(a.NodeID)
			if a.ServerTerminal() && (n == nil || n.Status == model.NodeStatusDown) {
				continue
			}
			if !yield(a) {
				return
			}
		}
	}
}

// CSIAttachment returns the attachment of a volume to a node, or nil.
func (s *Snapshot) CSIAttachment(namespace, volumeID, nodeID string) *model.CSIAttachment {
	return attachmentSchema.tree(s, byKey).Get(func(a *model.CSIAttachment) int {
		return cmp.Or(comparePair(a.Namespace, a.VolumeID, namespace, volumeID), strings.Compare(a.NodeID, nodeID))
	})
}

// CSIAttachments yields the attachments of a volume, by node id.
func (s *Snapshot) CSIAttachments(v *model.CSIVolume) iter.Seq[*model.CSIAttachment] {
	in := func(a *model.CSIAttachment) int { return comparePair(a.Namespace, a.VolumeID, v.Namespace, v.ID) }
	return attachmentSchema.tree(s, byKey).Scan(in, nil, false)
}

// NodeAttachments yields the attachments of a node.
func (s *Snapshot) NodeAttachments(nodeID string) iter.Seq[*model.CSIAttachment] {
	in := func(a *model.CSIAttachment) int { return strings.Compare(a.NodeID, nodeID) }
	return attachmentSchema.tree(s, attachmentsByNode).Scan(in, nil, false)
}

// ConflictingAttachment returns an attachment of the same volume to another node that cannot coexist with the given attachment, or nil.
func (s *Snapshot) ConflictingAttachment(v *model.CSIVolume, a *model.CSIAttachment) *model.CSIAttachment {
	for other := range s.CSIAttachments(v) {
		if other.NodeID != a.NodeID && other.Excludes(a) {
			return other
		}
	}
	return nil
}

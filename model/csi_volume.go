package model

import (
	"cmp"
	"slices"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
)

// Types of a volume block.
const (
	VolumeTypeHost = "host"
	VolumeTypeCSI  = "csi"
)

// Access modes that only CSI volumes have.
const (
	AccessMultiNodeReader       = "multi-node-reader-only"
	AccessMultiNodeSingleWriter = "multi-node-single-writer"
	AccessMultiNodeMultiWriter  = "multi-node-multi-writer"
)

// CSIAccessModes lists the access modes of CSI volumes. On these, AccessWriter allows one allocation to write.
var CSIAccessModes = append(slices.Clone(AccessModes), AccessMultiNodeReader, AccessMultiNodeSingleWriter, AccessMultiNodeMultiWriter)

// AttachBlockDevice gives a task a CSI volume as a device, without a file system.
const AttachBlockDevice = "block-device"

// SpansNodes reports whether an access mode lets several nodes use a volume at once.
func SpansNodes(mode string) bool {
	return mode == AccessMultiNodeReader || mode == AccessMultiNodeSingleWriter || mode == AccessMultiNodeMultiWriter
}

// OnlyReads reports whether an access mode allows no writer.
func OnlyReads(mode string) bool { return mode == AccessReader || mode == AccessMultiNodeReader }

// HasOneWriter reports whether an access mode of a CSI volume allows only one allocation to write.
func HasOneWriter(mode string) bool {
	return mode == AccessWriter || mode == AccessSingleWriter || mode == AccessMultiNodeSingleWriter
}

// States of a CSI volume, beside VolumeReady.
const (
	// VolumePending is a volume that a job creates on first use, and that its plugin has not made yet.
	VolumePending = "pending"
	// VolumeDeleting is a volume that takes no new claims.
	VolumeDeleting = "deleting"
)

// CSIVolume is storage that belongs to no node. A CSI plugin, the built-in NFS client or a storage plugin mounts
// it where it is needed. Jobs name it by its ID, which is unique within its namespace. Times are unix nanoseconds.
type CSIVolume struct {
	Namespace string
	ID        string
	Name      string // suggested to the plugin when it creates the volume
	PluginID  string
	// ExternalID is the storage system's name of the volume. For NFSPlugin it is "server:/export".
	ExternalID            string
	RequestedCapabilities []*CSIVolumeCapability
	RequestedCapacityMin  int64
	RequestedCapacityMax  int64
	Capacity              int64
	RequestedTopologies   *CSITopologyRequest
	// Topologies says which nodes can access the volume. Empty means all nodes.
	Topologies   []*CSITopology
	MountOptions *CSIMountOptions
	Parameters   map[string]string
	Context      map[string]string
	CloneID      string
	SnapshotID   string
	// Secrets are only set in requests and on the way to a plugin. The state holds SealedSecrets.
	Secrets       map[string]string `msg:",omitempty"`
	SealedSecrets string            `json:"-"`
	// SecretsFrom is the path of a variable whose items take the place of the secrets.
	SecretsFrom string `msg:",omitempty" json:",omitempty"`
	State       string
	// Problem says why the volume has not been created or expanded yet. It applies to volumes that a job creates on first use.
	Problem string `json:",omitempty"`
	// GrowsOnNode is set once the plugin has reported that an expansion needs a step on the node too. Nodes then expand the
	// volume after every mount.
	GrowsOnNode bool `json:"-"`
	// NeedsAttach is set once a controller of the plugin has said that it attaches volumes. It is remembered,
	// because that controller may be gone when a node needs the volume.
	NeedsAttach bool `json:"-"`
	// Jobs holds the ids of the jobs that may have an allocation with a claim. It is only an index: the claims are
	// read from the allocations.
	Jobs        []string `json:"-"`
	CreateIndex uint64
	CreateTime  int64
	ModifyIndex uint64
	ModifyTime  int64
	// ClaimLabels are those of its claim, once the StatefulSet that gave them is deleted.
	ClaimLabels map[string]string `msg:",omitempty" json:"-"`
}

// ACLScope returns the volume's namespace.
func (v *CSIVolume) ACLScope() string { return v.Namespace }

// RedactedFlags is shown in place of the mount flags of a plugin's volume, which may contain a password.
const RedactedFlags = "[REDACTED]"

// Public returns a copy of the volume with only what users may see.
func (v *CSIVolume) Public() *CSIVolume {
	public := *v
	public.Secrets = nil
	public.SealedSecrets = ""
	public.Jobs = nil
	if o := v.MountOptions; o != nil && len(o.MountFlags) > 0 && v.PluginID != NFSPlugin {
		public.MountOptions = &CSIMountOptions{FSType: o.FSType, MountFlags: []string{RedactedFlags}}
	}
	return &public
}

// Reaches reports whether a node with the given topology can use the volume.
func (v *CSIVolume) Reaches(node *CSITopology) bool {
	return len(v.Topologies) == 0 || slices.ContainsFunc(v.Topologies, func(t *CSITopology) bool { return t != nil && t.Covers(node) })
}

// CSIClaims returns the allocation's claims on the CSI volume with this id. A group may name a volume twice.
func (a *Allocation) CSIClaims(volumeID string) []*VolumeClaim {
	return seq.Select(a.Volumes, func(c *VolumeClaim) bool { return c.IsCSI() && c.Name == volumeID })
}

// Over returns the options with unset fields filled in from base. Both may be nil.
func (o *CSIMountOptions) Over(base *CSIMountOptions) *CSIMountOptions {
	if o == nil || base == nil {
		return cmp.Or(o, base)
	}
	merged := &CSIMountOptions{FSType: cmp.Or(o.FSType, base.FSType), MountFlags: o.MountFlags}
	if len(o.MountFlags) == 0 {
		merged.MountFlags = base.MountFlags
	}
	return merged
}

// CSIVolumeCapability is one way in which a CSI volume may be used.
type CSIVolumeCapability struct{ AccessMode, AttachmentMode string }

// CSITopology is a part of the cluster, such as a zone or a rack, described by plugin-defined keys.
type CSITopology struct{ Segments map[string]string }

// Covers reports whether a node with the given topology is in t.
func (t *CSITopology) Covers(node *CSITopology) bool {
	for key, value := range t.Segments {
		if node == nil || node.Segments[key] != value {
			return false
		}
	}
	return true
}

// CSITopologyRequest holds the required and the preferred topologies for a new volume.
type CSITopologyRequest struct{ Required, Preferred []*CSITopology }

// States of an attachment. In all of them the node may have access to the volume.
const (
	Attaching = "attaching"
	Attached  = "attached"
	// Releasing waits for the node to confirm that it has unmounted the volume.
	Releasing = "releasing"
	// Detaching waits for the plugin's controller. The node has unmounted the volume, is fenced, or was detached by an operator.
	Detaching = "detaching"
)

// CSIAttachment records that a node may have access to a volume. It is written before the node gets access, and
// deleted after the node has lost it.
type CSIAttachment struct {
	Namespace string
	VolumeID  string
	NodeID    string
	NodeName  string
	// ExternalNodeID is the plugin's name of the node. It is copied, so that a node that is gone can be detached.
	ExternalNodeID string
	AccessMode     string
	AttachmentMode string
	// MountOptions are the options of the first volume block that requested the attachment, with the volume's own options as defaults.
	MountOptions *CSIMountOptions `json:"-"`
	// Writes is set while an allocation of the node may write.
	Writes bool
	// Controlled is set if the plugin's controller attaches and detaches the volume.
	Controlled bool
	// Fence is how long the node's tasks may keep running after it is marked down, or 0 for no limit. It is set when the state
	// becomes Releasing.
	Fence          time.Duration
	State          string
	PublishContext map[string]string `json:"-"`
	// Problem says why the attachment cannot advance to its next state.
	Problem     string `json:",omitempty"`
	CreateIndex uint64
	ModifyIndex uint64
	// ModifyTime is when the state last changed.
	ModifyTime int64
}

// Exclusive reports whether the attachment may keep other nodes from using the volume in the same access mode.
func (a *CSIAttachment) Exclusive() bool { return a.Excludes(a) }

// Serves reports whether the attachment has the modes that a claim requests.
func (a *CSIAttachment) Serves(c *VolumeClaim) bool {
	return c.AccessMode == a.AccessMode && c.AttachmentMode == a.AttachmentMode
}

// Excludes reports whether two nodes must not have these attachments of one volume at the same time.
func (a *CSIAttachment) Excludes(o *CSIAttachment) bool {
	if !SpansNodes(a.AccessMode) || !SpansNodes(o.AccessMode) {
		return true
	}
	return a.Writes && o.Writes && (HasOneWriter(a.AccessMode) || HasOneWriter(o.AccessMode))
}

// WaitingForVolume is the prefix of the task event message that explains why a CSI volume or a moving disk is not there yet.
const WaitingForVolume = "Waiting for volume"

// CSIVolumeStatus is a volume with what is derived from its plugin and its allocations. It has no secrets.
type CSIVolumeStatus struct {
	CSIVolume
	// AccessMode and AttachmentMode are those in use; "" while the volume has no claim.
	AccessMode          string
	AttachmentMode      string
	CurrentReaders      int
	CurrentWriters      int
	Schedulable         bool
	Provider            string
	ProviderVersion     string
	ControllerRequired  bool
	ControllersHealthy  int
	ControllersExpected int
	NodesHealthy        int
	NodesExpected       int
	Attachments         []*CSIAttachment
	// Allocations, ReadAllocs and WriteAllocs are left out of lists. The maps have allocation ids as keys, and
	// no values.
	Allocations []*AllocListStub       `json:",omitempty"`
	ReadAllocs  map[string]*Allocation `json:",omitempty"`
	WriteAllocs map[string]*Allocation `json:",omitempty"`
}

// CSIExternalVolume is a volume as its storage system lists it.
type CSIExternalVolume struct {
	ExternalID               string
	CapacityBytes            int64
	VolumeContext            map[string]string
	CloneID                  string
	SnapshotID               string
	PublishedExternalNodeIDs []string
	IsAbnormal               bool
	Status                   string
}

// CSISnapshot is a snapshot in a storage system. Steppe keeps no record of it.
type CSISnapshot struct {
	ID                     string
	PluginID               string
	SourceVolumeID         string
	ExternalSourceVolumeID string
	SizeBytes              int64
	CreateTime             int64 // unix s
	IsReady                bool
	// Name, Secrets and Parameters are only set in a request.
	Name       string
	Secrets    map[string]string
	Parameters map[string]string
}

// HasPluginSettings reports whether a volume block has parameters or secrets for a CSI plugin.
func (r *VolumeRequest) HasPluginSettings() bool { return len(r.Parameters) > 0 || r.SecretsFrom != "" }

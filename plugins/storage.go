package plugins

import "context"

// StorageVersion is the version of the Storage contract.
const StorageVersion = "v1"

// Storage makes and removes the volumes of one machine. Both calls are idempotent. The host
// may end the process between any two of them.
type Storage interface {
	Base
	// CreateVolume returns the directory of a volume. One that exists keeps its data.
	CreateVolume(ctx context.Context, id string, parameters map[string]string) (path string, err error)
	// DeleteVolume removes a volume with its data.
	DeleteVolume(ctx context.Context, id string) error
}

// VolumeMounter is optional for a Storage plugin whose volumes can be reached from several machines. Jobs use them
// in volume blocks of type "csi". What CreateVolume returns for such a volume need not be a path: it becomes
// SharedVolume.ID. DeleteVolume still gets the id that CreateVolume got, and may be called on another machine.
//
// Both calls are idempotent. The host makes one call at a time for a volume.
type VolumeMounter interface {
	// MountVolume makes the volume appear at target, an empty directory that the host has made. Each allocation
	// has its own target.
	MountVolume(ctx context.Context, v *SharedVolume, target string) error
	// UnmountVolume undoes MountVolume, also one that failed halfway or never began. It leaves the data.
	UnmountVolume(ctx context.Context, id, target string) error
}

// VolumeAttacher is optional for a VolumeMounter whose storage system has to give a machine access first. Both
// calls are idempotent, and may run on any machine that has the plugin.
type VolumeAttacher interface {
	// AttachVolume gives a node access. Its result reaches MountVolume on that node as SharedVolume.Attachment.
	AttachVolume(ctx context.Context, v *SharedVolume, nodeID string) (map[string]string, error)
	// DetachVolume takes the access away. The node may be down, and may never have been attached.
	DetachVolume(ctx context.Context, v *SharedVolume, nodeID string) error
}

// StorageCapabilities says which of the optional interfaces a Storage plugin has. Package serve derives it from the
// plugin's methods.
type StorageCapabilities struct {
	Mount  bool // VolumeMounter
	Attach bool // VolumeAttacher, beside VolumeMounter
}

// SharedVolume is a volume that belongs to no machine, with the way in which it is to be used.
type SharedVolume struct {
	// ID is the storage system's name of the volume.
	ID string
	// AccessMode is that of the volume block, such as "single-node-writer".
	AccessMode string
	ReadOnly   bool
	FSType     string
	MountFlags []string
	// Context and Secrets come from the volume's file.
	Context map[string]string
	Secrets map[string]string
	// Attachment is what AttachVolume returned.
	Attachment map[string]string
}

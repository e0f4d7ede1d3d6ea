package plugins

import "context"

// StorageVersion is the version of the Storage contract.
const StorageVersion = "v1"

// Storage creates and removes the volumes of one machine. Both calls are idempotent. The host may stop the plugin's process
// between any two calls.
type Storage interface {
	Base
	// CreateVolume creates a volume and returns its directory. If the volume already exists, its data is kept.
	CreateVolume(ctx context.Context, id string, parameters map[string]string) (path string, err error)
	// DeleteVolume removes a volume with its data.
	DeleteVolume(ctx context.Context, id string) error
}

// VolumeMounter is an optional interface for Storage plugins whose volumes are accessible from several machines. Jobs use them
// in volume blocks of type "csi". For such a volume, CreateVolume's result need not be a path; it is passed back as
// SharedVolume.ID. DeleteVolume receives the same id as CreateVolume, and may be called on another machine.
//
// Both calls are idempotent. The host makes one call at a time for a volume.
type VolumeMounter interface {
	// MountVolume makes the volume appear at target, an empty directory that the host has made. Each allocation
	// has its own target.
	MountVolume(ctx context.Context, v *SharedVolume, target string) error
	// UnmountVolume undoes MountVolume, and must also succeed if the mount failed halfway or never started. It keeps the data.
	UnmountVolume(ctx context.Context, id, target string) error
}

// VolumeAttacher is optional for a VolumeMounter whose storage system has to give a machine access first. Both
// calls are idempotent, and may run on any machine that has the plugin.
type VolumeAttacher interface {
	// AttachVolume gives a node access. Its result reaches MountVolume on that node as SharedVolume.Attachment.
	AttachVolume(ctx context.Context, v *SharedVolume, nodeID string) (map[string]string, error)
	// DetachVolume revokes a node's access. The node may be down, and may never have been attached.
	DetachVolume(ctx context.Context, v *SharedVolume, nodeID string) error
}

// StorageCapabilities says which of the optional interfaces a Storage plugin has. Package serve derives it from the
// plugin's methods.
type StorageCapabilities struct {
	Mount  bool // implements VolumeMounter
	Attach bool // implements both VolumeAttacher and VolumeMounter
}

// SharedVolume describes a volume that is not tied to one machine, and how it is to be accessed.
type SharedVolume struct {
	// ID is the storage system's name of the volume.
	ID string
	// AccessMode is the access mode from the job's volume block, such as "single-node-writer".
	AccessMode string
	ReadOnly   bool
	FSType     string
	MountFlags []string
	// Context and Secrets come from the volume's specification file.
	Context map[string]string
	Secrets map[string]string
	// Attachment is what AttachVolume returned.
	Attachment map[string]string
}

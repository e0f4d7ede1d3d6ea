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

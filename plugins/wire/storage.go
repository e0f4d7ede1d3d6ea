package wire

import (
	"github.com/steppe-project/steppe/plugins"
	"github.com/steppe-project/steppe/plugins/wire/storage"
)

// ToSharedVolume converts a volume to its message.
func ToSharedVolume(v *plugins.SharedVolume) *storage.SharedVolume {
	if v == nil {
		return nil
	}
	return &storage.SharedVolume{
		Id: v.ID, AccessMode: v.AccessMode, ReadOnly: v.ReadOnly, FsType: v.FSType, MountFlags: v.MountFlags,
		Context: v.Context, Secrets: v.Secrets, Attachment: v.Attachment,
	}
}

// FromSharedVolume converts a volume from its protobuf form. It never returns nil, so plugins need no nil check.
func FromSharedVolume(v *storage.SharedVolume) *plugins.SharedVolume {
	return &plugins.SharedVolume{
		ID: v.GetId(), AccessMode: v.GetAccessMode(), ReadOnly: v.GetReadOnly(), FSType: v.GetFsType(), MountFlags: v.GetMountFlags(),
		Context: v.GetContext(), Secrets: v.GetSecrets(), Attachment: v.GetAttachment(),
	}
}

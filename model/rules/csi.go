package rules

import (
	"cmp"
	"fmt"
	"path"

	"github.com/steppe-project/steppe/model"
)

// maxVolumeMB is far above any real volume, and keeps its size in bytes within an int64.
const maxVolumeMB = 1 << 40

// makesCSI reports whether a volume block says how to create a CSI volume.
func makesCSI(v *model.VolumeRequest) bool { return v.NFS != "" || v.PluginID != "" || v.SizeMB != 0 }

func (c *checker) csiVolume(p model.Path, v *model.VolumeRequest) {
	c.oneOf(p.Attr("access_mode"), cmp.Or(v.AccessMode, model.AccessWriter), model.CSIAccessModes...)
	c.oneOf(p.Attr("attachment_mode"), cmp.Or(v.AttachmentMode, model.AttachFileSystem), model.AttachFileSystem, model.AttachBlockDevice)
	if v.Sticky {
		c.add(p.Attr("sticky"), "a CSI volume belongs to no node, so there is none to stick to", "delete it")
	}
	block := v.AttachmentMode == model.AttachBlockDevice
	if block && v.MountOptions != nil {
		c.add(p.Attr("mount_options"), "a block device is not mounted", "delete the block")
	}
	if err := model.ValidateVariablePath(v.SecretsFrom); err != nil && v.SecretsFrom != "" {
		c.add(p.Attr("secrets_from"), err.Error(), "")
	}
	switch {
	case v.HasPluginSettings() && v.PluginID == "":
		c.add(p, "parameters and secrets_from are for the plugin that makes the volume", "write create = true and plugin_id, or delete them")
	case v.CloneID != "" && (v.PluginID == "" || !model.IsVolumeName(v.CloneID)):
		c.add(p.Attr("clone_id"), "it names the volume that the plugin copies", "write create = true, plugin_id, and the id of another volume of that plugin")
	case !v.Create && makesCSI(v):
		c.add(p, "nfs, plugin_id and size say how a volume is made on first use", "write create = true, or delete them")
	case !v.Create:
	case v.NFS != "" && (v.PluginID != "" || v.SizeMB != 0 || block || v.PerAlloc):
		c.add(p.Attr("nfs"), "an NFS share is one existing directory", "delete plugin_id, size, per_alloc and attachment_mode")
	case v.NFS != "":
		if _, _, err := model.ParseNFS(v.NFS); err != nil {
			c.add(p.Attr("nfs"), err.Error(), "")
		}
	case v.PluginID == "" || v.PluginID == model.NFSPlugin:
		c.add(p.Attr("create"), "a CSI volume needs storage to be made in", `nfs = "SERVER:/EXPORT", or plugin_id = "ID" of a CSI plugin`)
	case !model.IsPluginName(v.PluginID):
		c.add(p.Attr("plugin_id"), fmt.Sprintf("%.128q is not the id of a plugin", v.PluginID), "steppe plugin status lists them")
	case v.SizeMB < 0 || v.SizeMB > maxVolumeMB:
		c.add(p.Attr("size"), "is not the size of a volume", "write it in MB, such as 10240")
	}
}

func (c *checker) csiPlugin(p model.Path, conf *model.TaskCSIPluginConfig) {
	switch {
	case !model.IsPluginName(conf.ID):
		c.add(p.Attr("id"), fmt.Sprintf("%.128q is not an id for a plugin", conf.ID), "letters, digits and _ . -")
	case conf.ID == model.NFSPlugin:
		c.add(p.Attr("id"), "this is the id of the built-in NFS client", "choose another")
	}
	c.oneOf(p.Attr("type"), conf.Type, model.CSIController, model.CSINode, model.CSIMonolith)
	if conf.HealthTimeout < 0 {
		c.add(p.Attr("health_timeout"), "must not be negative", `such as "30s"`)
	}
	for _, dir := range []struct{ name, value string }{{"mount_dir", conf.MountDir}, {"stage_publish_base_dir", conf.StagePublishBaseDir}} {
		if dir.value != "" && path.Clean("/"+dir.value) == "/" {
			c.add(p.Attr(dir.name), "must be a directory inside the task", `such as "/csi"`)
		}
	}
}

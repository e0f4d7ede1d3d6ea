package claims

import (
	"fmt"
	"slices"
	"strings"
	"unicode"

	"github.com/steppe-project/steppe/model"
)

const (
	// maxCSIText and maxCSIMap bound a text and a map of a volume, in bytes. They are well above the CSI
	// specification's own limits, which plugins may raise.
	maxCSIText = 1024
	maxCSIMap  = 64 << 10
	// maxCSIList bounds the capabilities, topologies and mount flags of a volume.
	maxCSIList = 256
)

// ValidateCSI checks the specification of a CSI volume before it is created or registered.
func ValidateCSI(v *model.CSIVolume) error {
	why := csiProblem(v)
	if why == "" && v.PluginID == model.NFSPlugin {
		why = nfsProblem(v)
	}
	if why != "" {
		return model.Errorf(model.CodeInvalid, "volume %.128q: %s", v.ID, why)
	}
	return nil
}

func csiProblem(v *model.CSIVolume) string {
	switch {
	case !model.IsVolumeName(v.ID):
		return "an id has " + model.VolumeNameRule
	case !model.IsPluginName(v.PluginID):
		return "plugin_id must name a plugin; steppe plugin status lists them"
	case v.RequestedCapacityMin < 0 || v.RequestedCapacityMax < 0:
		return "a capacity must not be negative"
	case v.RequestedCapacityMax > 0 && v.RequestedCapacityMax < v.RequestedCapacityMin:
		return "capacity_max is less than capacity_min"
	case v.SnapshotID != "" && v.CloneID != "":
		return "it starts from either snapshot_id or clone_id, not both"
	case len(v.RequestedCapabilities) == 0 && v.PluginID != model.NFSPlugin:
		return fmt.Sprintf("it needs a capability block, such as: access_mode = %q, attachment_mode = %q", model.AccessWriter, model.AttachFileSystem)
	}
	for _, c := range v.RequestedCapabilities {
		if c == nil || !slices.Contains(model.CSIAccessModes, c.AccessMode) ||
			c.AttachmentMode != model.AttachFileSystem && c.AttachmentMode != model.AttachBlockDevice {
			return fmt.Sprintf("a capability has the attachment_mode %s or %s, and one access_mode of: %s",
				model.AttachFileSystem, model.AttachBlockDevice, strings.Join(model.CSIAccessModes, ", "))
		}
	}
	return csiSizeProblem(v)
}

func csiSizeProblem(v *model.CSIVolume) string {
	texts := []string{v.Name, v.ExternalID, v.SnapshotID, v.CloneID}
	if o := v.MountOptions; o != nil {
		texts = slices.Concat(texts, []string{o.FSType}, o.MountFlags)
	}
	topologies := v.Topologies
	if t := v.RequestedTopologies; t != nil {
		topologies = slices.Concat(topologies, t.Required, t.Preferred)
	}
	if max(len(texts), len(topologies), len(v.RequestedCapabilities)) > maxCSIList {
		return fmt.Sprintf("it may have at most %d capabilities, topologies or mount flags", maxCSIList)
	}
	if slices.ContainsFunc(texts, func(s string) bool { return len(s) > maxCSIText || strings.ContainsFunc(s, unicode.IsControl) }) {
		return fmt.Sprintf("a name, id or mount option may have at most %d bytes, and no control characters", maxCSIText)
	}
	size := mapSize(v.Secrets) + mapSize(v.Parameters) + mapSize(v.Context)
	for _, t := range topologies {
		if t == nil || len(t.Segments) == 0 {
			return "a topology needs segments"
		}
		size += mapSize(t.Segments)
	}
	if size > maxCSIMap {
		return fmt.Sprintf("its secrets, parameters, context and topologies may have at most %d KiB together", maxCSIMap>>10)
	}
	return ""
}

func mapSize(m map[string]string) (size int) {
	for key, value := range m {
		size += len(key) + len(value)
	}
	return size
}

func nfsProblem(v *model.CSIVolume) string {
	if _, _, err := model.ParseNFS(v.ExternalID); err != nil {
		return err.Error()
	}
	switch {
	case slices.ContainsFunc(v.RequestedCapabilities, func(c *model.CSIVolumeCapability) bool { return c.AttachmentMode == model.AttachBlockDevice }):
		return "an NFS share is no block device"
	case v.RequestedCapacityMin+v.RequestedCapacityMax > 0 || v.SnapshotID+v.CloneID != "" || v.RequestedTopologies != nil ||
		len(v.Secrets)+len(v.Parameters)+len(v.Context) > 0:
		return "an NFS share has no capacity, snapshot_id, clone_id, topology_request, secrets, parameters or context: delete them"
	}
	return ""
}

package claims

import (
	"cmp"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/model"
)

// Validate checks a host volume's specification. A volume with a PluginID is to be created by that plugin. One without
// registers an existing directory, and needs a node and a path.
func Validate(v *model.HostVolume) error {
	invalid := func(format string, args ...any) error {
		return model.Errorf(model.CodeInvalid, "volume %q: %s", v.Name, fmt.Sprintf(format, args...))
	}
	switch {
	case !model.IsVolumeName(v.Name):
		return invalid("a name has %s", model.VolumeNameRule)
	case v.PluginID == "" && (v.NodeID == "" || !path.IsAbs(v.HostPath)):
		return invalid("registering needs a node_id and an absolute host_path")
	case v.PluginID == "" && len(v.Parameters) > 0:
		return invalid("a registered path stays as it is: delete the parameters")
	case v.PluginID != "" && !model.IsPluginName(v.PluginID):
		return invalid("there is no plugin %.128q: write plugin_id = %q, or the name of a storage plugin", v.PluginID, model.VolumePlugin)
	case v.PluginID != "" && v.ID == "" && v.HostPath != "":
		return invalid("the node chooses the path of a new volume: delete host_path, or use steppe volume register")
	case v.RequestedCapacityMaxBytes > 0 && v.RequestedCapacityMaxBytes < v.RequestedCapacityMinBytes:
		return invalid("capacity_max is less than capacity_min")
	case slices.Contains(v.Constraints, nil):
		return invalid("a constraint is empty")
	}
	for _, c := range v.RequestedCapabilities {
		if c == nil || !slices.Contains(model.AccessModes, c.AccessMode) || cmp.Or(c.AttachmentMode, model.AttachFileSystem) != model.AttachFileSystem {
			return invalid("a capability has the attachment_mode %s, and one access_mode of: %s", model.AttachFileSystem, strings.Join(model.AccessModes, ", "))
		}
	}
	return nil
}

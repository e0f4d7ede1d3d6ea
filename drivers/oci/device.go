package oci

import (
	"cmp"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	devices "github.com/opencontainers/cgroups/devices/config"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/plugins"
)

// Device describes a device node of the machine for a container.
func Device(n *plugins.DeviceNode) (*devices.Device, error) {
	var st unix.Stat_t
	if err := unix.Stat(n.HostPath, &st); err != nil {
		return nil, fmt.Errorf("device %s: %w", n.HostPath, err)
	}
	d := &devices.Device{
		Path: cmp.Or(n.TaskPath, n.HostPath), FileMode: os.FileMode(st.Mode & 0o777), Uid: st.Uid, Gid: st.Gid,
		Rule: devices.Rule{
			Major: int64(unix.Major(uint64(st.Rdev))), Minor: int64(unix.Minor(uint64(st.Rdev))),
			Permissions: devices.Permissions(cmp.Or(n.Permissions, "rwm")), Allow: true,
		},
	}
	switch st.Mode & unix.S_IFMT {
	case unix.S_IFCHR:
		d.Type = devices.CharDevice
	case unix.S_IFBLK:
		d.Type = devices.BlockDevice
	default:
		return nil, fmt.Errorf("device %s: it is not a device", n.HostPath)
	}
	if strings.Trim(n.Permissions, "rwm") != "" {
		return nil, fmt.Errorf("device %s: permissions %q are not of r, w and m", n.HostPath, n.Permissions)
	}
	d.Permissions = d.Permissions.Union("") // libcontainer takes them only in this order, and device plugins write "mrw"
	return d, nil
}

// DevicesIn returns all devices at or below a host path (from), each mapped to the same relative path below a
// container path (to). A path that does not exist is returned as it is, so that Device reports the error.
func DevicesIn(from, to, permissions string) []*plugins.DeviceNode {
	to = cmp.Or(to, from)
	info, err := os.Stat(from)
	if err != nil || !info.IsDir() {
		return []*plugins.DeviceNode{{HostPath: from, TaskPath: to, Permissions: permissions}}
	}
	var out []*plugins.DeviceNode
	// Errors are ignored: entries that cannot be read or have vanished are skipped.
	_ = filepath.WalkDir(from, func(path string, e fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return nil
		case e.IsDir() && slices.Contains([]string{"/dev/pts", "/dev/shm", "/dev/mqueue", "/dev/fd"}, path):
			return fs.SkipDir
		case e.Type()&fs.ModeDevice != 0 && !slices.Contains([]string{"console", "ptmx"}, e.Name()):
			out = append(out, &plugins.DeviceNode{HostPath: path, TaskPath: filepath.Join(to, strings.TrimPrefix(path, from)), Permissions: permissions})
		}
		return nil
	})
	return out
}

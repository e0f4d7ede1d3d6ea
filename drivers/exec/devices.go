package exec

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/opencontainers/runc/libcontainer/configs"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/entry"
	"github.com/steppe-project/steppe/drivers/oci"
	"github.com/steppe-project/steppe/internal/subpath"
)

// nvidiaHooks has the directory that each of NVIDIA's hooks writes to, or "" if it changes no file of an image.
var nvidiaHooks = map[string]string{
	"create-symlinks": "/usr/lib", "update-ldcache": "/etc", "enable-cuda-compat": "/etc/ld.so.conf.d", "update-application-profile": "/etc/nvidia",
	"chmod": "", "disable-device-node-modification": "",
}

// addDevices applies the CDI edits of the task's devices. CDI files assume a writable image, but this task uses the host's
// read-only directories, in which nothing can be created.
func (p *planner) addDevices(s *entry.Spec, inside *view) error {
	edits, err := oci.ReadEdits(p.c)
	if err != nil {
		return err
	}
	edits.Mounts = slices.DeleteFunc(edits.Mounts, func(m *configs.Mount) bool {
		info, known := inside.stat(m.Destination)
		if !known || info != nil || !isReadOnly(s.Config.Mounts, m.Destination) {
			return false
		}
		p.warnings = append(p.warnings, "a device's "+m.Destination+" is left out: its directory is the machine's, and read-only")
		return true
	})
	if hooks := edits.Hooks[configs.CreateContainer]; len(hooks) > 0 {
		edits.Hooks[configs.CreateContainer] = slices.DeleteFunc(hooks, func(h configs.Hook) bool { return p.skips(h, s.Config.Mounts) })
	}
	edits.Apply(s)
	return nil
}

func isReadOnly(mounts []*configs.Mount, path string) bool {
	return slices.ContainsFunc(mounts, func(m *configs.Mount) bool {
		return m.IsBind() && m.Flags&unix.MS_RDONLY != 0 && subpath.Below(path, m.Destination)
	})
}

// skips reports whether to skip an NVIDIA hook because it would write to the host's read-only directories. Most NVIDIA hooks
// do, so unknown ones are skipped too, with a warning.
func (p *planner) skips(h configs.Hook, mounts []*configs.Mount) bool {
	c, ok := h.(configs.CommandHook)
	if !ok || !strings.HasPrefix(filepath.Base(c.Path), "nvidia-") {
		return false
	}
	readOnly := func(dir string) bool { return isReadOnly(mounts, filepath.Join(dir, "file")) }
	for _, arg := range c.Args {
		if dir, known := nvidiaHooks[arg]; known {
			return dir != "" && readOnly(dir)
		}
	}
	if program := filepath.Base(c.Path); program != "nvidia-cdi-hook" && program != "nvidia-ctk" || !readOnly("/etc") {
		return false
	}
	p.warnings = append(p.warnings, "a device's hook is left out, because it may write to the machine's directories: "+strings.Join(c.Args, " "))
	return true
}

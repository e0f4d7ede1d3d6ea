package hook

import (
	"fmt"
	"os"
	"path"

	"github.com/steppe-project/steppe/plugins"
)

// mount passes a volume mount to the driver. A task without a root file system of its own gets a symlink instead.
func (b *Build) mount(m plugins.Mount) error {
	switch {
	case m.Named != "" && !b.Caps.Images:
		return nil // third-party drivers manage their named volumes themselves
	case m.Named != "":
	case !b.Caps.NoMounts:
		m.TaskPath = path.Clean("/" + b.Env.Replace(m.TaskPath))
	case Isolated(b.Caps):
		return fmt.Errorf("the driver %s cannot mount volumes", b.Task.Driver)
	default:
		if err := b.link(&m); err != nil {
			return fmt.Errorf("volume %q at %s: %w", m.RequestName, m.TaskPath, err)
		}
		return nil
	}
	b.Config.Mounts = append(b.Config.Mounts, &m)
	return nil
}

// device passes a volume that is a block device to the driver, or links it like a mount.
func (b *Build) device(d plugins.DeviceNode) error {
	if b.Caps.NoMounts {
		return b.mount(plugins.Mount{HostPath: d.HostPath, TaskPath: d.TaskPath, RequestName: "block device"})
	}
	d.TaskPath = path.Clean("/" + b.Env.Replace(d.TaskPath))
	b.Config.Devices = append(b.Config.Devices, &d)
	return nil
}

// link puts a symbolic link at the mount's destination, which is relative to the task's directory.
func (b *Build) link(m *plugins.Mount) error {
	name, err := b.Path(m.TaskPath)
	if err != nil {
		return err
	}
	root, err := b.Dir.Open()
	if err != nil {
		return err
	}
	defer root.Close()
	if err := root.MkdirAll(path.Dir(name), 0o755); err != nil {
		return err
	}
	if info, err := root.Lstat(name); err == nil && info.Mode()&os.ModeSymlink != 0 {
		_ = root.Remove(name) // left by an earlier start; if this fails, so does Symlink
	}
	return root.Symlink(m.HostPath, name)
}

package exec

import (
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/steppe-project/steppe/drivers/oci"
	"github.com/steppe-project/steppe/drivers/shim/settings"
	"github.com/steppe-project/steppe/drivers/shim/tasks"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
	"github.com/steppe-project/steppe/plugins"
)

// permissions returns the permissions that the agent's plugin block grants to tasks.
func (c config) permissions() footprint.Permissions {
	var out footprint.Permissions
	for _, p := range []struct {
		given bool
		name  footprint.Permission
	}{
		{c.privileged, footprint.Privileged}, {c.root, footprint.Root}, {c.hostNetworkAdmin, footprint.HostNetworkAdmin},
		{c.pidMode == modeHost, footprint.HostPID}, {c.ipcMode == modeHost, footprint.HostIPC},
	} {
		if p.given {
			out = append(out, p.name)
		}
	}
	return append(out, oci.CapPermissions(c.allowCaps)...)
}

func footprintOf(conf config, c *plugins.TaskConfig, user *tasks.User) footprint.Footprint {
	return footprint.Of(footprint.Task{
		Driver: Name, Config: settings.Values(c.Msgpack), Defaults: map[string]string{"pid_mode": conf.pidMode, "ipc_mode": conf.ipcMode},
		User: fmt.Sprintf("%d:%d", user.UID, slices.Min(groupsOf(user))), Network: oci.NetworkMode(c.NetworkIsolation), OnNode: true,
	})
}

// permit checks the task against the node's permissions. It returns additional paths to mask.
func (p *planner) permit() (hidden []string, err error) {
	user, err := resolveUser(p.conf, p.c.User)
	if err != nil {
		return nil, err
	}
	verdict, err := tasks.Permit(footprintOf(p.conf, p.c, user), p.conf.permissions())
	if err != nil {
		return nil, err
	}
	p.warnings = append(p.warnings, verdict.Warnings...)
	// A job can name any user, so hide the configuration files that only this user or its groups could read.
	if p.conf.chroot == nil && p.c.User != "" && p.c.User != defaultUser && !p.conf.permissions().Allow(footprint.Root) {
		hidden = closedToOthers(user, configDirs)
	}
	return hidden, oci.CheckNetworkNames(p.c)
}

func groupsOf(u *tasks.User) []uint32 { return append([]uint32{u.GID}, u.Groups...) }

// configDirs are the parts of the default chroot in which a machine keeps credentials.
var configDirs = []string{"/etc", "/usr/local/etc"}

// closedToOthers lists the files and directories in dirs that u can read only because it owns them or belongs to
// their group.
func closedToOthers(u *tasks.User, dirs []string) []string {
	var out []string
	groups := groupsOf(u)
	for _, dir := range dirs {
		// Errors are ignored: a file that the agent cannot read, or that has vanished, needs no mask.
		_ = filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
			if err != nil || e.Type()&fs.ModeSymlink != 0 {
				return nil
			}
			info, err := e.Info()
			if err != nil {
				return nil
			}
			open := fs.FileMode(0o004)
			if e.IsDir() {
				open = 0o005
			}
			st := info.Sys().(*syscall.Stat_t)
			if info.Mode()&open == open || st.Uid != u.UID && !slices.Contains(groups, st.Gid) {
				return nil
			}
			out = append(out, path)
			if e.IsDir() {
				return fs.SkipDir
			}
			return nil
		})
	}
	return out
}

package csi

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/internal/subpath"
)

// Names of the files and directories below Config.Dir.
const (
	runDir      = "run"
	recordsDir  = "records"
	pluginsDir  = "plugins"
	stagingName = "staging"
	targetName  = "mount"
)

// passable is a directory mode that lets other users traverse the directory, but not list it.
const passable = 0o711

// fileName converts an id to a unique file name that is still recognizable in a mount table.
func fileName(id string) string {
	plain := strings.Map(func(r rune) rune {
		if r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' {
			return r
		}
		return '-'
	}, id)
	sum := sha256.Sum256([]byte(id))
	return fmt.Sprintf("%.32s-%x", plain, sum[:8])
}

// sharedDir returns the directory in which a plugin stages and publishes volumes.
func (m *Manager) sharedDir(pluginID string) string {
	return filepath.Join(m.cfg.Dir, pluginsDir, fileName(pluginID))
}

// makeDirs creates directories in order, with the given mode regardless of the umask. Existing directories keep their mode.
func makeDirs(mode fs.FileMode, dirs ...string) error {
	for _, dir := range dirs {
		err := os.Mkdir(dir, mode)
		if err == nil {
			err = os.Chmod(dir, mode)
		}
		if err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
	}
	return nil
}

// makeShared makes a plugin's directory and the given ones below it.
func (m *Manager) makeShared(pluginID string, below ...string) error {
	m.dirs.Lock()
	defer m.dirs.Unlock()
	return makeDirs(passable, append([]string{m.cfg.Dir, filepath.Join(m.cfg.Dir, pluginsDir), m.sharedDir(pluginID)}, below...)...)
}

// shareMounts turns a plugin's directory into a separate mount with shared propagation. Mounts that a containerized plugin
// makes there are then visible on the host, whatever the propagation mode of the parent mount.
func (m *Manager) shareMounts(pluginID string) error {
	m.dirs.Lock()
	defer m.dirs.Unlock()
	dir := m.sharedDir(pluginID)
	mounted, err := isMounted(dir)
	if err != nil {
		return err
	}
	if !mounted {
		if err := unix.Mount(dir, dir, "", unix.MS_BIND|unix.MS_REC, ""); err != nil {
			return fmt.Errorf("mount %s: %w", dir, err)
		}
		// Leave the parent mount's peer group first, or every mount below the directory would appear twice.
		err = unix.Mount("", dir, "", unix.MS_PRIVATE, "")
	}
	if err == nil {
		err = unix.Mount("", dir, "", unix.MS_SHARED, "")
	}
	if err != nil {
		return fmt.Errorf("share the mounts in %s: %w", dir, err)
	}
	return nil
}

// dropShared removes a plugin's directory if no task and no volume needs it.
func (m *Manager) dropShared(pluginID string) {
	m.dirs.Lock()
	defer m.dirs.Unlock()
	m.mu.Lock()
	used := m.best(pluginID, nodeService) != nil
	for _, v := range m.volumes {
		used = used || v.PluginID == pluginID
	}
	m.mu.Unlock()
	if !used {
		// Unmounting and removing both fail, as intended, if anything is left in the directory.
		_ = unix.Unmount(m.sharedDir(pluginID), unix.UMOUNT_NOFOLLOW)
		_ = unix.Rmdir(m.sharedDir(pluginID))
	}
}

// mountsIn lists the mount points at and below a path, the latest first.
func mountsIn(path string) ([]string, error) {
	list, err := mountinfo.GetMounts(func(m *mountinfo.Info) (skip, stop bool) { return !subpath.Within(m.Mountpoint, path), false })
	if err != nil {
		return nil, fmt.Errorf("read the mount table: %w", err)
	}
	var points []string
	for _, m := range slices.Backward(list) {
		points = append(points, m.Mountpoint)
	}
	return points, nil
}

func isMounted(path string) (bool, error) {
	points, err := mountsIn(path)
	return slices.Contains(points, path), err
}

func isFUSE(path string) bool {
	list, _ := mountinfo.GetMounts(func(m *mountinfo.Info) (skip, stop bool) { return m.Mountpoint != path, false })
	return len(list) > 0 && strings.HasPrefix(list[len(list)-1].FSType, "fuse")
}

// unmountIn unmounts everything at and below a path. With flags 0 it waits for the last writes, and fails if a
// process still uses a mount.
func unmountIn(path string, flags int) error {
	points, err := mountsIn(path)
	if len(points) == 0 {
		return err
	}
	var first error
	for _, point := range points {
		if err := unix.Unmount(point, flags|unix.UMOUNT_NOFOLLOW); err != nil && first == nil {
			first = fmt.Errorf("unmount %s: %w", point, err)
		}
	}
	// One unmount can remove other mounts too, so check the mount table instead of the errors.
	if points, err = mountsIn(path); len(points) > 0 {
		return cmp.Or(first, fmt.Errorf("%s is still mounted", points[0]))
	}
	return err
}

// removeTargetDir removes an allocation's directory for a volume, which must be unmounted. If the mount point itself contains
// files, it keeps them and fails, because they are user data.
func removeTargetDir(dir string) error {
	if err := durable.Remove(filepath.Join(dir, targetName)); err != nil {
		return err
	}
	entries, _ := os.ReadDir(dir) // device files, and leftovers of an interrupted seeding
	for _, e := range entries {
		if e.Name() != targetName {
			_ = os.RemoveAll(filepath.Join(dir, e.Name())) // a failure is caught when the directory is removed below
		}
	}
	return durable.Remove(dir)
}

// CountVolumes returns how many volumes may be mounted below a Config.Dir.
func CountVolumes(dir string) int {
	records, _ := os.ReadDir(filepath.Join(dir, recordsDir)) // the directory does not exist before the first volume
	return len(records)
}

// Remove unmounts all volumes below the Config.Dir of a node that leaves for good, and removes the directory. Its
// tasks must have ended. No plugin is called, and no file of a volume is deleted.
func Remove(dir string) error {
	if err := unmountIn(filepath.Join(dir, pluginsDir), unix.MNT_DETACH); err != nil {
		return err
	}
	volumes, _ := filepath.Glob(filepath.Join(dir, pluginsDir, "*", "*"))
	for _, volume := range volumes {
		entries, _ := os.ReadDir(volume)
		for _, e := range entries {
			_ = removeTargetDir(filepath.Join(volume, e.Name())) // best effort; it never deletes files that the agent did not create
		}
		removeEmpty(volume)
	}
	shared, _ := filepath.Glob(filepath.Join(dir, pluginsDir, "*"))
	err := errors.Join(os.RemoveAll(filepath.Join(dir, runDir)), os.RemoveAll(filepath.Join(dir, recordsDir)))
	removeEmpty(append(shared, filepath.Join(dir, pluginsDir), dir)...)
	return err
}

// removeEmpty removes those of the directories that are empty, in order.
func removeEmpty(dirs ...string) {
	for _, dir := range dirs {
		_ = unix.Rmdir(dir)
	}
}

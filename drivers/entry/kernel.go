package entry

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/opencontainers/cgroups"
	"github.com/opencontainers/cgroups/manager"
	"github.com/opencontainers/runc/libcontainer/configs"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/internal/netns"
)

// mountSysfs mounts /sys from within the container's network namespace, whose interfaces it shows.
func (s *Spec) mountSysfs(root int, m *configs.Mount) error {
	if s.Config.Namespaces.IsPrivate(configs.NEWNET) {
		return errLater
	}
	name := m.Destination[1:]
	_ = unix.Mkdirat(root, name, 0o755) // most images have it
	// libcontainer refuses an image in which /sys is a link, so that case is left to it.
	at, err := unix.Openat2(root, name, &unix.OpenHow{
		Flags: unix.O_PATH | unix.O_DIRECTORY | unix.O_CLOEXEC, Resolve: unix.RESOLVE_BENEATH | unix.RESOLVE_NO_SYMLINKS,
	})
	if err != nil {
		return err
	}
	defer unix.Close(at)
	return netns.Within(s.Config.Namespaces.PathOf(configs.NEWNET), func() error {
		return unix.Mount(m.Source, fmt.Sprint("/proc/self/fd/", at), m.Device, uintptr(m.Flags), m.Data)
	})
}

// mountCgroupsV1 creates the container's cgroup in each hierarchy, and mounts it. The container sees the same as if it had
// mounted the hierarchies in its own cgroup namespace.
func (s *Spec) mountCgroupsV1(root int, m *configs.Mount) error {
	if cgroups.IsCgroup2UnifiedMode() {
		return errLater // a single mount
	}
	binds, err := s.cgroupBinds(m)
	if err != nil {
		return err
	}
	flags := m.Flags &^ unix.MS_RDONLY
	if err := mountBelow(root, &configs.Mount{Device: "tmpfs", Source: "tmpfs", Destination: m.Destination, Flags: flags, Data: "mode=755"}); err != nil {
		return err
	}
	top, err := openInRoot(root, m.Destination, unix.O_PATH)
	if err != nil {
		return err
	}
	defer top.Close()
	dir := int(top.Fd())
	for _, b := range binds {
		if err := os.MkdirAll(b.Source, 0o755); err != nil {
			return err
		}
		if err := unix.Mkdirat(dir, b.Destination, 0o755); err != nil {
			return err
		}
		if err := bindBelow(dir, &b.Mount); err != nil {
			return err
		}
		for _, controller := range b.sharing {
			_ = unix.Symlinkat(b.Destination, dir, controller) // fails for the one whose name the directory has
		}
	}
	return nil
}

// cgroupBind is the mount of the container's cgroup in one hierarchy.
type cgroupBind struct {
	configs.Mount
	sharing []string // the hierarchy's controllers, if it has several
}

// cgroupBinds lists the hierarchies in which libcontainer makes a cgroup. Asking it is quicker than reading the machine's mounts.
func (s *Spec) cgroupBinds(m *configs.Mount) ([]cgroupBind, error) {
	groups, err := manager.New(s.Config.Cgroups)
	if err != nil {
		return nil, err
	}
	controllers := map[string][]string{} // by the container's cgroup
	for controller, own := range groups.GetPaths() {
		if controller != "" { // the v2 hierarchy beside them is not mounted
			controllers[own] = append(controllers[own], controller)
		}
	}
	var binds []cgroupBind
	for _, own := range slices.Sorted(maps.Keys(controllers)) {
		hierarchy, ok := strings.CutSuffix(own, s.Config.Cgroups.Path)
		if !ok || !filepath.IsAbs(s.Config.Cgroups.Path) {
			return nil, errLater
		}
		b := cgroupBind{Mount: configs.Mount{Source: own, Destination: filepath.Base(hierarchy), Flags: m.Flags}}
		if len(controllers[own]) > 1 {
			b.sharing = controllers[own]
		}
		binds = append(binds, b)
	}
	return binds, nil
}

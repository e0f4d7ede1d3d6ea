package oci

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync"

	"github.com/opencontainers/runc/libcontainer/configs"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/model/tenancy/footprint"
	"github.com/steppe-project/steppe/plugins"
)

// MaskedPaths returns the kernel interfaces that container engines hide, because they expose the host. Callers must not change the list.
var MaskedPaths = sync.OnceValue(func() []string { return maskedPaths(os.DirFS("/")) })

// ReadOnlyPaths are the kernel interfaces that container engines make read-only, because they modify the host.
var ReadOnlyPaths = []string{"/proc/bus", "/proc/fs", "/proc/irq", "/proc/sys", "/proc/sysrq-trigger"}

func maskedPaths(root fs.FS) []string {
	paths := []string{
		"/proc/acpi", "/proc/asound", "/proc/interrupts", "/proc/kcore", "/proc/keys", "/proc/latency_stats",
		"/proc/sched_debug", "/proc/scsi", "/proc/timer_list", "/proc/timer_stats",
		"/sys/devices/virtual/powercap", "/sys/firmware",
	}
	// Like /proc/interrupts, these counters tell what other containers compute (GHSA-6fw5-f8r9-fgfm).
	throttles, _ := fs.Glob(root, "sys/devices/system/cpu/cpu[0-9]*/thermal_throttle") // the pattern is valid
	for _, path := range throttles {
		paths = append(paths, "/"+path)
	}
	return paths
}

// safe are the flags for mounts that must contain neither executables nor devices.
const safe = unix.MS_NOSUID | unix.MS_NODEV | unix.MS_NOEXEC

// DefaultShmBytes is the size of a task's /dev/shm, as container engines have it.
const DefaultShmBytes = 64 << 20

// recursiveReadOnly reports whether the kernel supports recursively read-only bind mounts (Linux 5.12).
var recursiveReadOnly = sync.OnceValue(func() bool {
	err := unix.MountSetattr(-1, "", unix.AT_EMPTY_PATH, &unix.MountAttr{Attr_set: unix.MOUNT_ATTR_RDONLY})
	return !errors.Is(err, unix.ENOSYS)
})

// Bind returns a recursive bind mount of a host file or directory.
func Bind(from, to string, readOnly bool) *configs.Mount {
	m := &configs.Mount{Device: "bind", Source: from, Destination: to, Flags: unix.MS_BIND | unix.MS_REC}
	if readOnly {
		m.Flags |= unix.MS_RDONLY
		if recursiveReadOnly() {
			m.RecAttr = &unix.MountAttr{Attr_set: unix.MOUNT_ATTR_RDONLY}
		}
	}
	return m
}

// Kernel selects the pseudo file systems (/proc, /dev, /sys and so on) of a container.
type Kernel struct {
	// SharedIPC mounts the host's /dev/shm.
	SharedIPC bool
	// Shm, if set, is a directory to mount at /dev/shm; NoShm leaves that out.
	Shm   string
	NoShm bool
	// ShmBytes is the size of a private /dev/shm; 0 = DefaultShmBytes.
	ShmBytes int64
	// Cgroups mounts /sys/fs/cgroup, so that the task can read its limits.
	Cgroups bool
	// WritableCgroups lets the task create child cgroups, as systemd does.
	WritableCgroups bool
	// Writable mounts /sys and the cgroups read-write, for privileged containers.
	Writable bool
}

// Mounts returns the mounts of the selected file systems.
func (k Kernel) Mounts() []*configs.Mount {
	guard := unix.MS_RDONLY
	if k.Writable {
		guard = 0
	}
	mounts := []*configs.Mount{
		{Device: "proc", Source: "proc", Destination: "/proc", Flags: safe},
		{Device: "tmpfs", Source: "tmpfs", Destination: "/dev", Flags: unix.MS_NOSUID | unix.MS_STRICTATIME, Data: "mode=755,size=65536k"},
		{Device: "devpts", Source: "devpts", Destination: "/dev/pts", Flags: unix.MS_NOSUID | unix.MS_NOEXEC,
			Data: "newinstance,ptmxmode=0666,mode=0620,gid=5"},
		{Device: "sysfs", Source: "sysfs", Destination: "/sys", Flags: safe | guard},
	}
	switch {
	case k.SharedIPC:
		mounts = append(mounts, Bind("/dev/shm", "/dev/shm", false))
	case k.Shm != "":
		mounts = append(mounts, Bind(k.Shm, "/dev/shm", false))
	case !k.NoShm:
		size := cmp.Or(k.ShmBytes, DefaultShmBytes)
		mounts = append(mounts,
			&configs.Mount{Device: "tmpfs", Source: "shm", Destination: "/dev/shm", Flags: safe, Data: fmt.Sprintf("mode=1777,size=%d", size)})
	}
	if !k.SharedIPC {
		mounts = append(mounts, &configs.Mount{Device: "mqueue", Source: "mqueue", Destination: "/dev/mqueue", Flags: safe})
	}
	if k.WritableCgroups {
		guard = 0
	}
	if k.Cgroups {
		mounts = append(mounts, &configs.Mount{Device: "cgroup", Source: "cgroup", Destination: "/sys/fs/cgroup", Flags: safe | guard})
	}
	return mounts
}

// propagation translates a volume's propagation mode.
func propagation(mode string) (int, error) {
	switch mode {
	case "", "private":
		return unix.MS_PRIVATE | unix.MS_REC, nil
	case "host-to-task":
		return unix.MS_SLAVE | unix.MS_REC, nil
	case "bidirectional":
		return unix.MS_SHARED | unix.MS_REC, nil
	}
	return 0, fmt.Errorf("propagation mode %q is not private, host-to-task or bidirectional", mode)
}

// VolumeMounts converts the agent's volume mounts. shared is true if one of them propagates mounts back to the
// host.
func VolumeMounts(list []*plugins.Mount) (mounts []*configs.Mount, shared bool, err error) {
	for _, v := range list {
		m := Bind(v.HostPath, v.TaskPath, v.ReadOnly)
		flags, err := propagation(v.PropagationMode)
		if err != nil {
			return nil, false, fmt.Errorf("mount %s: %w", v.TaskPath, err)
		}
		m.PropagationFlags = []int{flags}
		shared = shared || v.PropagationMode == "bidirectional"
		mounts = append(mounts, m)
	}
	return mounts, shared, nil
}

// Network makes a container join the network namespace that the agent created. Mode none gets a new namespace with
// only a loopback interface. If n is nil, the container uses the host network.
func Network(cfg *configs.Config, n *plugins.NetworkIsolation) {
	switch {
	case n == nil:
	case n.Path != "":
		cfg.Namespaces.Add(configs.NEWNET, n.Path)
	case n.Mode == plugins.NetNone:
		cfg.Namespaces.Add(configs.NEWNET, "")
		cfg.Networks = []*configs.Network{{Type: "loopback"}}
	}
}

// NetworkMode is the mode of the network that Network puts a container into.
func NetworkMode(n *plugins.NetworkIsolation) string {
	switch {
	case n == nil:
	case n.Mode == plugins.NetNone:
		return footprint.NoNetwork
	case n.Path != "":
		return cmp.Or(n.Labels[plugins.LabelMode], footprint.BridgeNetwork)
	}
	return footprint.HostNetwork
}

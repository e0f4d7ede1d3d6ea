package cri

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/moby/sys/mountinfo"
	devices "github.com/opencontainers/cgroups/devices/config"
	"github.com/opencontainers/runc/libcontainer/configs"
	"github.com/opencontainers/runc/libcontainer/specconv"
	"golang.org/x/sys/unix"
	api "k8s.io/cri-api/pkg/apis/runtime/v1"

	"github.com/steppe-project/steppe/drivers/container"
	"github.com/steppe-project/steppe/drivers/entry"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/internal/subpath"
)

// refuse returns an error for what the node has added to a container, and CRI cannot express. The job's own settings have been
// checked already.
func refuse(f *container.Foreign) error {
	cfg := f.Spec.Config
	machine, _ := os.Hostname()
	switch {
	case f.Spec.Users != nil:
		return errors.New("a task in a pod of another runtime cannot have the user namespace that its job or its namespace demands: use the built-in runtime")
	case len(cfg.Hooks) > 0:
		return errors.New("the task's devices need hooks, which a pod of another runtime cannot be given: use the built-in runtime")
	case !cfg.Namespaces.Contains(configs.NEWNET) && cfg.Hostname != machine:
		return errors.New(`a task in a pod of another runtime cannot have a hostname with network_mode = "host": delete one of them`)
	case cfg.Namespaces.Contains(configs.NEWNET) && cfg.Namespaces.PathOf(configs.NEWNET) == "":
		return errors.New("a pod needs a network that the agent has made")
	}
	return nil
}

func nodeIf(host bool, otherwise api.NamespaceMode) api.NamespaceMode {
	if host {
		return api.NamespaceMode_NODE
	}
	return otherwise
}

func namespacesOf(f *container.Foreign) *api.NamespaceOption {
	return &api.NamespaceOption{
		Network: nodeIf(!f.Spec.Config.Namespaces.Contains(configs.NEWNET), api.NamespaceMode_POD),
		Pid:     nodeIf(f.HostPID, api.NamespaceMode_CONTAINER), Ipc: nodeIf(f.HostIPC, api.NamespaceMode_POD),
	}
}

// containerOf translates a staged container, apart from its image, mounts and devices.
func containerOf(f *container.Foreign) *api.ContainerConfig {
	spec, cfg, r := f.Spec, f.Spec.Config, f.Spec.Config.Cgroups.Resources
	security := &api.LinuxContainerSecurityContext{
		Privileged: f.Privileged, NamespaceOptions: namespacesOf(f), ReadonlyRootfs: cfg.Readonlyfs, NoNewPrivs: cfg.NoNewPrivileges,
		RunAsUser: &api.Int64Value{Value: int64(spec.UID)}, RunAsGroup: &api.Int64Value{Value: int64(spec.GID)},
		SupplementalGroups: seq.Map(spec.Process().AdditionalGroups, func(gid int) int64 { return int64(gid) }),
		MaskedPaths:        cfg.MaskPaths, ReadonlyPaths: cfg.ReadonlyPaths,
		Seccomp:  &api.SecurityProfile{ProfileType: api.SecurityProfile_RuntimeDefault},
		Apparmor: &api.SecurityProfile{ProfileType: api.SecurityProfile_Unconfined},
	}
	if !f.Privileged {
		names := seq.Map(cfg.Capabilities.Bounding, func(name string) string { return strings.TrimPrefix(name, "CAP_") })
		security.Capabilities = &api.Capability{DropCapabilities: []string{"ALL"}, AddCapabilities: names}
	}
	if f.Privileged || f.Unfiltered {
		security.Seccomp.ProfileType = api.SecurityProfile_Unconfined
	} else if f.SeccompFile != "" {
		security.Seccomp = &api.SecurityProfile{ProfileType: api.SecurityProfile_Localhost, LocalhostRef: f.SeccompFile}
	}
	if profile := cfg.AppArmorProfile; profile != "" && profile != "unconfined" {
		security.Apparmor = &api.SecurityProfile{ProfileType: api.SecurityProfile_Localhost, LocalhostRef: profile}
	}
	out := &api.ContainerConfig{
		Command: spec.Args, WorkingDir: spec.Cwd, Tty: spec.Terminal,
		Linux: &api.LinuxContainerConfig{SecurityContext: security, Resources: &api.LinuxContainerResources{
			CpuPeriod: int64(r.CpuPeriod), CpuQuota: r.CpuQuota, CpuShares: sharesOf(f), CpusetCpus: r.CpusetCpus,
			MemoryLimitInBytes: r.Memory, MemorySwapLimitInBytes: r.MemorySwap,
		}},
	}
	if adj := f.Plan.Shim.OOMScoreAdj; adj != nil {
		out.Linux.Resources.OomScoreAdj = int64(*adj)
	}
	for _, pair := range spec.Env {
		name, value, _ := strings.Cut(pair, "=")
		out.Envs = append(out.Envs, &api.KeyValue{Key: name, Value: []byte(value)})
	}
	return out
}

// sharesOf returns a container's CPU weight in the unit of cgroup v1, which CRI uses for both versions.
func sharesOf(f *container.Foreign) int64 {
	r := f.Spec.Config.Cgroups.Resources
	if r.CpuWeight > 0 { // the inverse of cgroup.WeightOfShares
		return 2 + (int64(r.CpuWeight-1)*262142+9998)/9999
	}
	return int64(r.CpuShares)
}

// mountsOf translates a container's mounts. CRI knows only bind mounts, so a tmpfs is mounted below dir first.
func mountsOf(spec *entry.Spec, dir string) (out []*api.Mount, err error) {
	for n, m := range spec.Config.Mounts {
		next := &api.Mount{ContainerPath: m.Destination, HostPath: m.Source, Readonly: m.Flags&unix.MS_RDONLY != 0}
		switch {
		case m.Device == "tmpfs" && m.Destination != "/dev":
			next.HostPath = filepath.Join(dir, fmt.Sprint("tmpfs", n))
			if err := os.MkdirAll(next.HostPath, 0o700); err != nil {
				return nil, err
			}
			if err := unix.Mount("tmpfs", next.HostPath, "tmpfs", uintptr(m.Flags), m.Data); err != nil {
				return nil, fmt.Errorf("tmpfs %s: %w", m.Destination, err)
			}
		case !m.IsBind():
			continue // the runtime mounts /proc, /sys and /dev itself
		case m.Flags&unix.MS_NOEXEC != 0:
			return nil, fmt.Errorf("mount %s: noexec is not possible in a pod of another runtime: delete the option", m.Destination)
		case slices.Contains(m.PropagationFlags, unix.MS_SHARED|unix.MS_REC):
			next.Propagation = api.MountPropagation_PROPAGATION_BIDIRECTIONAL
			if i := slices.IndexFunc(spec.Image.Sources, func(s entry.Source) bool { return s.At == m.Source }); i >= 0 {
				next.HostPath = spec.Image.Sources[i].Path
			}
		case slices.Contains(m.PropagationFlags, unix.MS_SLAVE|unix.MS_REC) && propagates(m.Source):
			next.Propagation = api.MountPropagation_PROPAGATION_HOST_TO_CONTAINER
		}
		out = append(out, next)
	}
	return out, nil
}

// propagates reports whether mounts below a path can reach other namespaces. Runtimes refuse to follow a path where they cannot.
func propagates(path string) (shared bool) {
	path, _ = filepath.EvalSymlinks(path)
	mounts, _ := mountinfo.GetMounts(nil)
	innermost := ""
	for _, m := range mounts {
		if subpath.Within(path, m.Mountpoint) && len(m.Mountpoint) >= len(innermost) {
			innermost, shared = m.Mountpoint, strings.Contains(m.Optional, "shared:") || strings.Contains(m.Optional, "master:")
		}
	}
	return shared
}

// devicesOf translates the devices that a container has beyond the usual ones. CRI names a device by a file, which is made in dir.
func devicesOf(f *container.Foreign, dir string) (out []*api.Device, err error) {
	for n, d := range f.Spec.Config.Devices {
		if f.Privileged || slices.Contains(specconv.AllowedDevices, d) {
			continue
		}
		kind := uint32(unix.S_IFCHR)
		if d.Type == devices.BlockDevice {
			kind = unix.S_IFBLK
		}
		file := filepath.Join(dir, fmt.Sprint("device", n))
		err := errors.Join(unix.Mknod(file, kind, int(unix.Mkdev(uint32(d.Major), uint32(d.Minor)))),
			os.Chmod(file, d.FileMode.Perm()), os.Chown(file, int(d.Uid), int(d.Gid)))
		if err != nil {
			return nil, fmt.Errorf("device %s: %w", d.Path, err)
		}
		permissions := string(d.Permissions)
		if permissions == "" { // devices of CDI files have their rules apart
			permissions = "rwm"
		}
		out = append(out, &api.Device{ContainerPath: d.Path, HostPath: file, Permissions: permissions})
	}
	return out, nil
}

// unstage unmounts everything below dir. A container that has started keeps its own copies of those mounts.
func unstage(dir string) error {
	dir, err := filepath.EvalSymlinks(dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	mounts, listing := mountinfo.GetMounts(mountinfo.PrefixFilter(dir))
	if err := errors.Join(err, listing); err != nil {
		return err
	}
	for _, m := range mounts {
		// A mount that is not private would take the container's copies of its submounts along. One that is gone was such a submount.
		err := errors.Join(unix.Mount("", m.Mountpoint, "", unix.MS_PRIVATE|unix.MS_REC, ""), unix.Unmount(m.Mountpoint, unix.MNT_DETACH))
		if err != nil && !errors.Is(err, unix.ENOENT) && !errors.Is(err, unix.EINVAL) {
			return &os.PathError{Op: "unmount", Path: m.Mountpoint, Err: err}
		}
	}
	return nil
}

package container

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sort"
	"strings"

	"github.com/opencontainers/runc/libcontainer/configs"
	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/drivers/entry"
	"github.com/steppe-project/steppe/drivers/oci"
	"github.com/steppe-project/steppe/drivers/shim/tasks"
	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/internal/subpath"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
	"github.com/steppe-project/steppe/plugins"
)

// mount builds the container's list of mounts, sorted so that parents are mounted before the paths below them.
func (p *planner) mount() error {
	cfg := p.spec.Config
	kernel := oci.Kernel{
		SharedIPC: p.t.hostIPC, Shm: p.groupShm, NoShm: p.t.ipcMode == modeNone, ShmBytes: p.t.shmBytes,
		Cgroups: p.seesCgroups(), WritableCgroups: p.t.writableCgroups, Writable: p.t.privileged,
	}
	asked, err := p.volumeMounts()
	if err != nil {
		return err
	}
	for _, m := range p.t.mounts {
		one, err := p.volume(m)
		if err != nil {
			return err
		}
		asked = append(asked, one)
	}
	asked = append(asked, p.imageVolumes(asked)...)
	given := slices.DeleteFunc(append(cfg.Mounts, p.taskDirectories(asked)...), func(m *configs.Mount) bool { return isMounted(asked, m.Destination) })
	all := append(given, asked...)
	sort.SliceStable(all, func(i, j int) bool {
		return strings.Count(all[i].Destination, "/") < strings.Count(all[j].Destination, "/")
	})
	cfg.Mounts = append(kernel.Mounts(), all...)
	return nil
}

func isMounted(mounts []*configs.Mount, path string) bool {
	return slices.ContainsFunc(mounts, func(m *configs.Mount) bool { return m.Destination == path })
}

// private returns a path in the part of the task's directory that the task cannot reach.
func private(c *plugins.TaskConfig, names ...string) string {
	return filepath.Join(tasks.TaskDir(c), "private", filepath.Join(names...))
}

// taskDirectories returns the mounts for /alloc, /local and /secrets.
func (p *planner) taskDirectories(asked []*configs.Mount) []*configs.Mount {
	own := tasks.TaskDir(p.c)
	secrets := tasks.Secrets(own)
	if secrets == tasks.NestedSecrets {
		p.spec.Image.Secrets = filepath.Join(own, secrets)
	}
	if !isMounted(asked, "/local") {
		p.spec.Image.Local = &entry.Merge{Path: "/local", Dir: filepath.Join(own, "local"), Work: private(p.c, "image-local")}
	}
	for _, path := range []string{"/alloc", "/secrets"} {
		if !isMounted(asked, path) {
			p.spec.Image.Hidden = append(p.spec.Image.Hidden, path)
		}
	}
	return []*configs.Mount{
		oci.Bind(filepath.Join(p.c.AllocDir, "alloc"), "/alloc", false),
		oci.Bind(filepath.Join(own, "local"), "/local", false),
		oci.Bind(filepath.Join(own, secrets), "/secrets", false),
	}
}

// volumeMounts returns the mounts for the task's volume_mount blocks.
func (p *planner) volumeMounts() ([]*configs.Mount, error) {
	placed := slices.DeleteFunc(slices.Clone(p.c.Mounts), func(m *plugins.Mount) bool { return m.Named != "" })
	volumes, _, err := oci.VolumeMounts(placed)
	if err != nil {
		return nil, err
	}
	for n, m := range placed {
		if m.Seed {
			p.spec.Image.Volumes[m.TaskPath] = m.HostPath
		}
		// The launcher may put the image's file there, so this is only for a volume that the task could fill itself.
		if file, isFile := footprint.KeptPath(m.TaskPath); isFile && m.Seed && !m.ReadOnly {
			p.spec.Image.Links = append(p.spec.Image.Links, entry.Link{Path: file, MountPoint: m.TaskPath, Dir: m.HostPath})
		}
		if m.PropagationMode == "bidirectional" {
			volumes[n].Source = p.source(entry.Source{Path: m.HostPath, Shared: true})
			p.spec.Config.RootPropagation = unix.MS_SHARED | unix.MS_REC
		}
	}
	return volumes, nil
}

// notVolumes are VOLUME paths that are ignored because the container already has them. Images with systemd declare
// /sys/fs/cgroup, where an empty volume would hide the cgroups.
var notVolumes = []string{"/", "/sys/fs/cgroup"}

// imageVolumes creates an anonymous volume for each VOLUME of the image at which the job mounts nothing.
func (p *planner) imageVolumes(asked []*configs.Mount) (out []*configs.Mount) {
	for _, path := range p.image.Config.Volumes {
		path = filepath.Clean("/" + path)
		if isMounted(asked, path) || isMounted(out, path) || slices.Contains(notVolumes, path) {
			continue
		}
		out = append(out, p.anonymousVolume(mount{target: path}))
		above := slices.IndexFunc(asked, func(m *configs.Mount) bool {
			_, anonymous := p.spec.Image.Anonymous[m.Destination]
			return m.IsBind() && !anonymous && subpath.Below(path, m.Destination)
		})
		if above >= 0 {
			p.warn("the image's VOLUME %s is not a part of the volume at %s, and so in no backup: mount the volume at %[1]s",
				path, asked[above].Destination)
		}
	}
	return out
}

// source registers a host path that the container launcher first mounts at a temporary staging path. It returns that staging
// path, for use as the mount's source.
func (p *planner) source(s entry.Source) string {
	i := p.spec.Image
	s.At = filepath.Join(i.Dir, "mounts", fmt.Sprint(len(i.Sources)))
	i.Sources = append(i.Sources, s)
	return s.At
}

// anonymousVolume returns the mount of an anonymous volume. The agent may have put an earlier instance's there.
func (p *planner) anonymousVolume(m mount) *configs.Mount {
	dir := tasks.AnonymousVolume(tasks.TaskDir(p.c), m.target)
	p.spec.Image.Anonymous[m.target] = entry.Anonymous{Dir: dir, NoCopy: m.noCopy}
	return oci.Bind(dir, m.target, m.readOnly())
}

// volume converts a mount of the task's config to a libcontainer mount and applies its options.
func (p *planner) volume(m mount) (*configs.Mount, error) {
	out, onMachine, err := p.volumeSource(m)
	if err != nil {
		return nil, err
	}
	out.Flags |= m.flags
	if m.shallow {
		out.Flags &^= unix.MS_REC
	}
	switch {
	case m.propagation == 0:
	case m.propagation == unix.MS_SHARED && !onMachine, m.propagation == unix.MS_SLAVE && !out.IsBind():
		p.warn("mount %s: its propagation has no effect: only directories of the machine and named volumes share mounts", m.target)
	case m.propagation == unix.MS_SHARED && !p.conf.privileged:
		return nil, fmt.Errorf("mount %s: shared propagation is not allowed on this node: its agent's plugin block needs allow_privileged = true", m.target)
	case m.propagation == unix.MS_SHARED:
		out.Source = p.source(entry.Source{Path: out.Source, Shared: true})
		p.spec.Config.RootPropagation = unix.MS_SHARED | unix.MS_REC
		fallthrough
	default:
		out.PropagationFlags = []int{m.propagation | unix.MS_REC}
	}
	return out, nil
}

// volumeSource resolves the source of a mount. onMachine is true if the source exists independently of the
// allocation.
func (p *planner) volumeSource(m mount) (out *configs.Mount, onMachine bool, err error) {
	if out := p.named(m); out != nil {
		return out, true, nil
	}
	switch m.kind {
	case kindPart:
		out, err = p.part(m)
		return out, false, err
	case kindScratch:
		out, err = p.scratch(m)
		return out, false, err
	case kindAnonymous:
		return p.anonymousVolume(m), false, nil
	case kindTmpfs:
		return &configs.Mount{Device: "tmpfs", Source: "tmpfs", Destination: m.target, Data: "mode=1777" + m.data}, false, nil
	case kindVolume:
		out, err = p.driverVolume(m)
		return out, true, err
	}
	own, err := p.resolveSource(m.source)
	if err != nil {
		return nil, false, err
	}
	if own.Base != "" {
		out, err = p.bindOwn(m, own)
		return out, false, err
	}
	out, err = p.bindMachine(m)
	return out, true, err
}

// named returns a mount of the host volume that the agent provides under m's source name, or nil if there is none.
func (p *planner) named(m mount) *configs.Mount {
	i := slices.IndexFunc(p.c.Mounts, func(v *plugins.Mount) bool { return v.Named != "" && v.Named == m.source && v.RequestName == "" })
	if i < 0 || m.kind != kindVolume && !m.make {
		return nil
	}
	if _, err := os.Stat(filepath.Join(p.conf.dataDir, "volumes", m.source)); err == nil && m.kind == kindVolume && p.conf.volumes {
		return nil // the data is still in the driver's own directory, from before host volumes existed
	}
	v := p.c.Mounts[i]
	if v.Seed && !m.noCopy {
		p.spec.Image.Volumes[m.target] = v.HostPath
	}
	return oci.Bind(v.HostPath, m.target, m.readOnly() || v.ReadOnly)
}

// driverVolume returns the mount of a named volume in the driver's data directory.
func (p *planner) driverVolume(m mount) (*configs.Mount, error) {
	if err := p.volumesAllowed(m.source); err != nil {
		return nil, err
	}
	if strings.ContainsAny(m.source, "/\x00") || strings.Trim(m.source, ".") == "" {
		return nil, fmt.Errorf("mount %s: %q is not a name for a volume; a directory needs type = \"bind\"", m.target, m.source)
	}
	dir := filepath.Join(p.conf.dataDir, "volumes", m.source)
	if !m.noCopy {
		p.spec.Image.Volumes[m.target] = dir
	}
	return oci.Bind(dir, m.target, m.readOnly()), makeOnMachine(dir)
}

func (p *planner) volumesAllowed(source string) error {
	if p.conf.volumes {
		return nil
	}
	return fmt.Errorf("%s is outside of the task's directory, which is not allowed on this node: its agent's plugin block needs volumes { enabled = true }",
		source)
}

// bindOwn returns a bind mount of a path in the task's or the allocation's directory.
func (p *planner) bindOwn(m mount, own entry.Source) (*configs.Mount, error) {
	if m.make {
		if err := makeInside(own.Base, own.Path); err != nil {
			return nil, fmt.Errorf("volume %s: %w", m.source, err)
		}
	}
	out := oci.Bind(p.source(own), m.target, m.readOnly())
	out.PropagationFlags = []int{unix.MS_PRIVATE | unix.MS_REC}
	return out, nil
}

// bindMachine returns a bind mount of a host path.
func (p *planner) bindMachine(m mount) (*configs.Mount, error) {
	if err := p.volumesAllowed(m.source); err != nil {
		return nil, err
	}
	if _, err := os.Stat(m.source); errors.Is(err, os.ErrNotExist) {
		if !m.make {
			return nil, fmt.Errorf("mount %s: %s does not exist on this machine", m.target, m.source)
		}
		if err := makeOnMachine(m.source); err != nil {
			return nil, fmt.Errorf("volume %s: %w", m.source, err)
		}
	}
	out := oci.Bind(m.source, m.target, m.readOnly())
	out.PropagationFlags = []int{unix.MS_SLAVE | unix.MS_REC}
	return out, nil
}

// makeOnMachine makes a missing directory that the image's users can read, whatever the agent's umask is.
func makeOnMachine(dir string) error {
	if _, err := os.Stat(dir); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return os.Chmod(dir, 0o755)
}

// resolveSource resolves a mount source relative to the task's directory or the group's shared directory. For any other
// host path, the result has an empty Base.
func (p *planner) resolveSource(source string) (entry.Source, error) {
	own, shared := tasks.TaskDir(p.c), filepath.Join(p.c.AllocDir, "alloc")
	first, _, _ := strings.Cut(strings.TrimPrefix(filepath.Clean(source), "/"), "/")
	if footprint.IsNodePath(source) {
		return entry.Source{Path: source}, nil
	}
	full := filepath.Join(own, source) // covers relative paths, and paths such as /local as the task sees them
	if first == "alloc" {
		full = filepath.Join(p.c.AllocDir, source)
	}
	if rest, ok := strings.CutPrefix(full+"/", own+"/secrets/"); ok {
		full = filepath.Join(own, tasks.Secrets(own), rest)
	}
	for _, s := range []entry.Source{{Base: shared}, {Base: own, Hidden: "private"}} { // private/ holds the container's state
		if rel, err := filepath.Rel(s.Base, full); err == nil && filepath.IsLocal(rel) {
			s.Path = rel
			s.Base, err = filepath.EvalSymlinks(s.Base)
			return s, err
		}
	}
	return entry.Source{}, fmt.Errorf("volume %s leads out of the task's directory", source)
}

// makeInside creates a missing directory below base, without following symbolic links out of base.
func makeInside(base, path string) error {
	root, err := os.OpenRoot(base)
	if err != nil {
		return err
	}
	defer root.Close()
	if _, err := root.Lstat(path); !errors.Is(err, os.ErrNotExist) {
		return nil // any problem with it is reported when it is mounted
	}
	if err := makeInside(base, filepath.Dir(path)); err != nil {
		return err
	}
	if err := root.MkdirAll(path, 0o777); err != nil {
		return err
	}
	return root.Chmod(path, 0o777) // the umask would deny access to the image's user
}

// keepLayer puts the writable layer where the agent has asked for it, and tells the agent what lies below it.
func (p *planner) keepLayer() error {
	layer := filepath.Join(tasks.TaskDir(p.c), tasks.KeptLayer)
	if !durable.Exists(layer) {
		return nil
	}
	i := p.spec.Image
	i.Changes, i.Kept, i.Resumed = layer, true, durable.Exists(filepath.Join(layer, tasks.ResumedMark))
	return os.WriteFile(filepath.Join(layer, tasks.ImageLayers), []byte(strings.Join(i.Layers, "\n")), 0o600)
}

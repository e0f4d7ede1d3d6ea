// Package volume provides allocations with persistent data: volumes, and the ephemeral disks of the allocations that they
// replace. Its Copier reads and replaces that data for backups, moves between nodes and standby copies.
//
// Invariants:
//
//   - Drivers mount a host volume in the task's own mount namespace, so removing an allocation's directory cannot
//     reach a volume's data. This package only mounts images, in their volume's home.
//   - Only Delete removes a volume's data, and only if a storage plugin made it. Data that a Copier replaces is set
//     aside, and removed when its time is over.
//   - A copy or set-aside data is never where a volume's data is looked for. Only the draft for an empty mount point
//     is, and no claim on that is served meanwhile.
//   - Nothing is removed across a mount.
//   - The provider's process runs only during a call.
//
// Example:
//
//	providers := attach.Set{networks, &volume.Attacher{Provider: launch, Seen: dir}}
package volume

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/steppe-project/steppe/agent/client/attach"
	"github.com/steppe-project/steppe/drivers/storage/host"
	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/plugins"
)

// Attacher turns an allocation's claims on host volumes into mounts.
type Attacher struct {
	// Provider calls the function use, passing it the storage plugin.
	Provider func(ctx context.Context, use func(plugins.Storage) error) error
	// Static are the volumes of the agent's configuration.
	Static map[string]*model.HostVolumeInfo
	// Seen is a directory with a marker file for each volume that was created on first use. The marker
	// distinguishes a volume that has vanished from one that is yet to be created.
	Seen string

	creating sync.Mutex
}

// Create makes a volume's directory, and returns its path.
func (h *Attacher) Create(ctx context.Context, id string, parameters map[string]string) (path string, err error) {
	h.creating.Lock()
	defer h.creating.Unlock()
	err = h.Provider(ctx, func(s plugins.Storage) error {
		path, err = s.CreateVolume(ctx, id, parameters)
		return err
	})
	return path, err
}

// Delete removes a volume that Create made in dir. It starts no process, whose socket would need room on a full disk.
func (h *Attacher) Delete(ctx context.Context, dir, id string) error {
	if err := host.New(dir).DeleteVolume(ctx, id); err != nil {
		return err
	}
	return os.RemoveAll(filepath.Join(h.Seen, id))
}

// Attach implements attach.Provider.
func (h *Attacher) Attach(ctx context.Context, a attach.Alloc) (*attach.Result, error) {
	if len(a.Alloc.Volumes) == 0 {
		return nil, nil
	}
	given := &attach.Result{Tasks: map[string]*attach.Task{}}
	for _, t := range a.Group.Tasks {
		given.Tasks[t.Name] = &attach.Task{}
	}
	for _, claim := range a.Alloc.Volumes {
		if claim.IsCSI() {
			continue
		}
		c := *claim
		err := h.find(ctx, &c)
		for _, t := range a.Group.Tasks {
			list := Mounts(t, &c)
			given.Tasks[t.Name].Mounts = append(given.Tasks[t.Name].Mounts, list...)
			if err == nil && len(list) > 0 && t.Driver == "raw_exec" && t.User != "" {
				err = allowTraversal(&c)
			}
		}
		if err != nil {
			return nil, plugins.Recoverable(fmt.Errorf("volume %q of allocation %s on node %s: %w", c.Name, a.Alloc.Name, a.Alloc.NodeName, err))
		}
		MarkOwner(c.ID, c.HostPath, a.Alloc.NodeID, a.Alloc.NodeName)
	}
	for _, t := range given.Tasks { // parent directories must be mounted first
		slices.SortStableFunc(t.Mounts, func(a, b *plugins.Mount) int { return strings.Compare(a.TaskPath, b.TaskPath) })
	}
	return given, nil
}

// find checks that a claimed volume's directory exists, creating it on first use. The path of a static volume
// comes from the agent's configuration, not from the claim.
func (h *Attacher) find(ctx context.Context, c *model.VolumeClaim) error {
	if c.ID == "" {
		static := h.Static[c.Name]
		if static == nil {
			return errors.New("the agent's configuration has no such host_volume any more")
		}
		c.HostPath, c.ReadOnly = static.Path, c.ReadOnly || static.ReadOnly
	}
	if err := h.makeIfNew(ctx, c); err != nil {
		return err
	}
	if err := unlessOnlyGrowth(openImage(ctx, c.ID, c.HostPath, c.SizeMB, false, nil)); err != nil {
		return err
	}
	_, err := os.Stat(c.HostPath)
	if errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("%s does not exist: mount its disk, or restore the directory", c.HostPath)
	}
	return errors.Join(err, checkFilled(c.HostPath))
}

// makeIfNew creates a volume on its first use. It does not recreate a volume that this node has had before, so that lost data is noticed.
func (h *Attacher) makeIfNew(ctx context.Context, c *model.VolumeClaim) error {
	if !c.Make {
		return nil
	}
	mark := filepath.Join(h.Seen, c.ID)
	if _, err := os.Stat(mark); !errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err := openImage(ctx, c.ID, c.HostPath, c.SizeMB, true, nil); err != nil {
		return err
	}
	if !durable.Exists(c.HostPath) {
		if _, err := h.Create(ctx, c.ID, nil); err != nil {
			return err
		}
	}
	if !durable.Exists(c.HostPath) { // missing if host_volumes_dir has changed; the caller reports that
		return nil
	}
	return errors.Join(os.MkdirAll(h.Seen, 0o700), os.WriteFile(mark, nil, 0o600))
}

// Lacks reports whether the directory of a volume is gone. One that is made on first use may not have had one yet.
func (h *Attacher) Lacks(v *model.HostVolume) bool {
	path := v.HostPath
	if v.SizeMB > 0 { // its image is mounted only on use
		path = cmp.Or(homeOf(v.ID, v.HostPath), path)
	}
	isOpen := v.State == model.VolumeReady && v.Closed == ""
	hadDirectory := !v.OnFirstUse || durable.Exists(filepath.Join(h.Seen, v.ID))
	return isOpen && hadDirectory && !durable.Exists(path)
}

// LacksClaimed is Lacks for the claim of an allocation. It passes over paths that Steppe has not made, whose file server may hang.
func (h *Attacher) LacksClaimed(c *model.VolumeClaim) bool {
	return IsOurs(c) && h.Lacks(&model.HostVolume{ID: c.ID, HostPath: c.HostPath, SizeMB: c.SizeMB, OnFirstUse: c.Make, State: model.VolumeReady})
}

// IsOurs reports whether a claim is of a host volume whose directory Steppe has made.
func IsOurs(c *model.VolumeClaim) bool {
	return !c.IsCSI() && c.ID != "" && homeOf(c.ID, c.HostPath) != ""
}

// allowTraversal makes the parent directory of a plugin-created volume traversable, for a non-root task that uses
// the host path.
func allowTraversal(c *model.VolumeClaim) error {
	if home := homeOf(c.ID, c.HostPath); home != "" {
		return os.Chmod(home, 0o711)
	}
	return nil
}

// Mounts returns a task's mounts of a claim's volume.
func Mounts(t *model.Task, c *model.VolumeClaim) (out []*plugins.Mount) {
	if c.Request == "" && slices.ContainsFunc(t.NamedVolumes(), func(r *model.VolumeRequest) bool { return r.Source == c.Name }) {
		return []*plugins.Mount{{Named: c.Name, HostPath: c.HostPath, ReadOnly: c.ReadOnly, Seed: c.Seed}}
	}
	if c.Request != "" && t.Config["volume_path"] != nil { // with volume_path, pass all the group's volumes for the driver to pick from
		out = append(out, &plugins.Mount{RequestName: c.Request, Named: c.Name, HostPath: c.HostPath, ReadOnly: c.ReadOnly, Seed: c.Seed})
	}
	for _, m := range t.VolumeMounts {
		if m.Volume == c.Request {
			out = append(out, &plugins.Mount{
				RequestName: c.Request, HostPath: c.HostPath, TaskPath: m.Destination,
				ReadOnly: c.ReadOnly || m.ReadOnly, PropagationMode: m.PropagationMode, Seed: c.Seed,
			})
		}
	}
	return out
}

// Detach implements attach.Provider. It has nothing to do: mounts end with their tasks, and claims with their
// allocation.
func (*Attacher) Detach(context.Context, string) error { return nil }

// Attached implements attach.Provider.
func (*Attacher) Attached(context.Context) ([]string, error) { return nil, nil }

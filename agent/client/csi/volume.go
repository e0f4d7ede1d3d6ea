package csi

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"

	"github.com/steppe-project/steppe/drivers/storage/csi"
	"github.com/steppe-project/steppe/internal/durable"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// volume is a CSI volume that is, or is about to be, mounted on this node. Its exported fields are saved on disk. They change
// under Manager.mu and only inside Manager.operate, except that Mount adds users.
type volume struct {
	ID     string // VolumeClaim.ID
	BootID string
	identity
	// Staged is set if the volume may be staged.
	Staged bool
	Users  map[string]*user // by allocation id

	// busy is held during an operation. It is a lock that can be waited for with a context.
	busy chan struct{}
	// stale is set while the record is from before the machine's boot.
	stale bool
	// releases counts the calls of Release. A permission to mount is invalid if Release was called after the permission was requested.
	releases int
	sweeper  *sweeper // nil if none runs
}

// identity holds the volume details that are needed to unmount or expand it.
type identity struct {
	PluginID, ExternalID string
	AccessMode, FSType   string
	Block                bool
}

// user is one allocation's use of a volume.
type user struct {
	ReadOnly bool
	// Begun is set if the volume may be published for the allocation.
	Begun bool
	// Ready is set once tasks may be using the mount. The allocation then holds the volume until it ends.
	Ready bool

	waiting int  // number of the allocation's tasks that are waiting in Mount
	ended   bool // Detach was called
}

// abandoned reports whether no task uses the mount or waits for it.
func (u *user) abandoned() bool { return u.ended || !u.Ready && u.waiting == 0 }

func newVolume(id string) *volume {
	return &volume{ID: id, Users: map[string]*user{}, busy: make(chan struct{}, 1)}
}

// begun reports whether the volume may be published for any allocation.
func (v *volume) begun() bool {
	return seq.Any(maps.Values(v.Users), func(u *user) bool { return u.Begun })
}

// place gives a volume's paths below its plugin's directory, as either the agent or the plugin sees them.
type place string

func (v *volume) below(shared string) place { return place(filepath.Join(shared, fileName(v.ID))) }

func (p place) staging() string                 { return p.target(stagingName) }
func (p place) targetDir(allocID string) string { return filepath.Join(string(p), allocID) }
func (p place) target(allocID string) string    { return filepath.Join(string(p), allocID, targetName) }

// onMachine returns a volume's paths as the agent sees them.
func (m *Manager) onMachine(v *volume) place { return v.below(m.sharedDir(v.PluginID)) }

// arguments builds the arguments of a plugin call from the volume's record. allocID is empty for a call about the staging path.
func (v *volume) arguments(e *endpoint, allocID string) *csi.Mount {
	args := &csi.Mount{VolumeID: v.ExternalID, AccessMode: v.AccessMode, Block: v.Block, Options: &model.CSIMountOptions{FSType: v.FSType}}
	if v.Staged {
		args.Staging = v.below(e.base).staging()
	}
	if allocID != "" {
		args.Target = v.below(e.base).target(allocID)
	}
	return args
}

func (m *Manager) recordFile(id string) string {
	return filepath.Join(m.cfg.Dir, recordsDir, fileName(id)+".json")
}

// update changes a volume and saves its record. A volume that is neither staged nor published has no record. The caller holds v.busy.
func (m *Manager) update(v *volume, change func()) error {
	m.mu.Lock()
	change()
	if !v.stale {
		v.BootID = m.cfg.BootID
	}
	needed := v.Staged || v.begun()
	data, err := json.Marshal(v)
	m.mu.Unlock()
	file := m.recordFile(v.ID)
	switch {
	case err != nil:
	case !needed:
		if err = os.Remove(file); errors.Is(err, fs.ErrNotExist) {
			return nil
		}
	default:
		err = errors.Join(makeDirs(passable, m.cfg.Dir), durable.MkdirAll(filepath.Dir(file), 0o700), durable.WriteFile(file, data, 0o600))
	}
	if err != nil {
		return fmt.Errorf("record the volume's state: %w", err)
	}
	return nil
}

// forget is like update, for a change that removes a mount. It tolerates a failed write, so that a full disk does not keep a
// volume mounted. A stale record only causes an idempotent call to be repeated.
func (m *Manager) forget(v *volume, change func()) {
	if err := m.update(v, change); err != nil {
		m.cfg.Logger.Warn("cannot update the record of a CSI volume", "volume", v.ID, "error", err)
	}
}

// loadVolumes reads the volume records from disk. After a reboot, no allocation counts as holding a volume.
func (m *Manager) loadVolumes() error {
	dir := filepath.Join(m.cfg.Dir, recordsDir)
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	for _, e := range entries {
		file := filepath.Join(dir, e.Name())
		if filepath.Ext(file) != ".json" { // a write that was interrupted
			_ = os.Remove(file)
			continue
		}
		data, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		v := newVolume("")
		if err := json.Unmarshal(data, v); err != nil || file != m.recordFile(v.ID) || v.Users == nil {
			m.cfg.Logger.Error("the record of a CSI volume is damaged, and is ignored", "file", file)
			continue
		}
		v.stale = v.BootID != m.cfg.BootID
		for _, u := range v.Users {
			u.Ready = u.Ready && !v.stale
		}
		m.volumes[v.ID] = v
	}
	return nil
}

// operate runs op with exclusive access to the volume. If ctx ends, operate returns at once, but a started op runs to
// completion: the plugin keeps working on the call, and must not get a second one meanwhile.
func (m *Manager) operate(ctx context.Context, v *volume, op func() error) error {
	select {
	case v.busy <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	done := make(chan error, 1)
	m.mu.Lock()
	began := m.spawn(func() {
		defer func() { <-v.busy }()
		done <- op()
	})
	m.mu.Unlock()
	if !began {
		<-v.busy
		return model.Errorf(model.CodeUnavailable, "the agent is shutting down")
	}
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

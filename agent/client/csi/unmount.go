package csi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
)

const (
	// slowestSweep is the longest pause between two attempts to unmount a volume.
	slowestSweep = time.Minute
	// releasePatience is how long Release waits for a running operation on the volume before it returns an error. The leader then retries.
	releasePatience = 15 * time.Second
)

// sweeper removes the unused mounts of one volume, and retries until it succeeds.
type sweeper struct {
	wake chan struct{}
	// tried is closed when the next cleanup attempt has finished. An attempt that is already running does not count.
	tried chan struct{}
}

// sweepSoon schedules a cleanup of a volume, and returns a channel that is closed after the attempt. The caller holds mu.
func (m *Manager) sweepSoon(v *volume) <-chan struct{} {
	if v.sweeper != nil {
		wake.Signal(v.sweeper.wake)
		return v.sweeper.tried
	}
	s := &sweeper{wake: make(chan struct{}, 1), tried: make(chan struct{})}
	if m.spawn(func() { m.sweep(v, s) }) {
		v.sweeper = s
	} else {
		close(s.tried)
	}
	return s.tried
}

func (m *Manager) sweep(v *volume, s *sweeper) {
	logged := ""
	delays := retry.Backoff{First: firstRetry, Max: slowestSweep}
	for {
		m.mu.Lock()
		changed := m.changed
		tried := s.tried
		s.tried = make(chan struct{})
		m.mu.Unlock()
		err := m.operate(m.ctx, v, func() error { return m.dropAbandoned(v) })
		over := m.endSweep(v, s, err)
		close(tried)
		if over {
			return
		}
		if err != nil && err.Error() != logged {
			logged = err.Error()
			m.cfg.Logger.Warn("cannot unmount a CSI volume; this is tried again", "volume", v.ID, "error", err)
		}
		select {
		case <-s.wake:
		case <-changed:
		case <-time.After(delays.Next()):
		case <-m.ctx.Done():
		}
	}
}

// dropAbandoned removes the mounts that no allocation needs. It runs inside Manager.operate. Nothing else deletes from v.Users,
// so a mount in progress never loses its entry.
func (m *Manager) dropAbandoned(v *volume) error {
	err := m.clean(v, func(_ string, u *user) bool { return u.abandoned() })
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.DeleteFunc(v.Users, func(_ string, u *user) bool { return !u.Begun && u.waiting == 0 })
	return err
}

// endSweep reports whether a sweeper's work is done. If so, and the volume has no users, it forgets the volume.
func (m *Manager) endSweep(v *volume, s *sweeper, err error) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	more := err != nil || len(v.Users) == 0 && v.PluginID != "" || slices.ContainsFunc(slices.Collect(maps.Values(v.Users)), (*user).abandoned)
	if more && m.ctx.Err() == nil {
		return false
	}
	v.sweeper = nil
	close(s.tried)
	if len(v.Users) == 0 && v.PluginID == "" && m.volumes[v.ID] == v {
		delete(m.volumes, v.ID)
	}
	return true
}

// clean unpublishes a volume for the users that pick selects, and unstages it when no user is left. It runs inside
// Manager.operate, and calls pick with mu held.
func (m *Manager) clean(v *volume, pick func(allocID string, u *user) bool) error {
	picked := map[string]*user{}
	m.mu.Lock()
	for id, u := range v.Users {
		if u.Begun && pick(id, u) {
			picked[id] = u
			u.Ready = false
		}
	}
	m.mu.Unlock()
	var first error
	for id, u := range picked {
		if err := m.unpublish(v, id); err != nil {
			first = cmp.Or(first, err)
			continue
		}
		m.forget(v, func() { u.Begun = false })
	}
	m.mu.Lock()
	published := v.begun()
	m.mu.Unlock()
	if published {
		return first
	}
	return m.unstage(v)
}

// errStaged means that a volume cannot be cleaned up without its plugin. Staging may involve more than a mount, such as a
// session with the storage system, so only the plugin or a reboot can undo it.
var errStaged = model.Errorf(model.CodeUnavailable, "no task uses the volume, but only its plugin can unstage it: %v", errNoPlugin)

// unpublish removes one allocation's mount. If the CSI plugin no longer runs on this node, the agent unmounts the volume
// itself, so that the last writes reach the storage.
func (m *Manager) unpublish(v *volume, allocID string) error {
	dir := m.onMachine(v).targetDir(allocID)
	e, err := m.endpoint(v.PluginID)
	if err == nil {
		err = e.Unpublish(m.ctx, v.arguments(e, allocID))
	}
	if err != nil && !errors.Is(err, errNoPlugin) {
		return err
	}
	if err := unmountIn(dir, 0); err != nil { // also removes mounts that the plugin has lost track of
		return err
	}
	if err != nil && v.Staged { // keep the target: the plugin must unpublish it before it can unstage
		return cmp.Or(m.unmountStaging(v), error(errStaged))
	}
	if err := removeTargetDir(dir); err != nil {
		m.cfg.Logger.Warn("files are left where a CSI volume was mounted", "volume", v.ID, "error", err)
	}
	removeEmpty(filepath.Dir(dir)) // an unstaged volume's record is deleted with its last user, so clean up now
	return nil
}

// unmountStaging unmounts the staging path in place of the plugin, unless an allocation still uses the volume.
func (m *Manager) unmountStaging(v *volume) error {
	m.mu.Lock()
	used := slices.ContainsFunc(slices.Collect(maps.Values(v.Users)), func(u *user) bool { return u.Ready })
	m.mu.Unlock()
	if used {
		return nil
	}
	return unmountIn(m.onMachine(v).staging(), 0)
}

// unstage undoes the staging of a volume that is not published.
func (m *Manager) unstage(v *volume) error {
	if v.PluginID == "" {
		return nil // the mount was never granted, or has been cleaned up already
	}
	at := m.onMachine(v)
	if v.Staged {
		e, err := m.endpoint(v.PluginID)
		if err == nil {
			err = e.Unstage(m.ctx, v.arguments(e, ""))
		}
		if err != nil && !errors.Is(err, errNoPlugin) {
			return err
		}
		if err := m.unmountStaging(v); err != nil {
			return err
		}
		if err != nil {
			return errStaged
		}
		removeEmpty(at.staging(), at.targetDir(stagingName), string(at)) // before the record is dropped, so that a crash leaves no orphans
		m.forget(v, func() { v.Staged = false })
	}
	pluginID := v.PluginID
	m.mu.Lock()
	v.identity = identity{}
	m.mu.Unlock()
	m.dropShared(pluginID)
	return nil
}

// Release removes this node's leftover mounts of a volume, or only the writable ones if writersOnly is set. It fails while an
// allocation still uses such a mount.
func (m *Manager) Release(ctx context.Context, pluginID, id string, writersOnly bool) error {
	m.mu.Lock()
	v := m.volumes[id]
	if v != nil {
		v.releases++
	}
	m.mu.Unlock()
	if v == nil {
		return m.checkUnrecorded(newVolume(id), pluginID)
	}
	limited, cancel := context.WithTimeout(ctx, releasePatience)
	defer cancel()
	err := m.operate(limited, v, func() error { return m.release(v, pluginID, writersOnly) })
	m.mu.Lock()
	if err == nil || v.sweeper == nil {
		m.sweepSoon(v) // the sweeper forgets the volume, or retries a failed cleanup
	}
	m.mu.Unlock()
	if err != nil && limited.Err() != nil {
		return model.Errorf(model.CodeUnavailable, "the plugin or the storage has not finished a mount or unmount of the volume within %v", releasePatience)
	}
	return err
}

// release does the work of Release. It runs inside Manager.operate.
func (m *Manager) release(v *volume, pluginID string, writersOnly bool) error {
	var holders []string
	m.mu.Lock()
	for id, u := range v.Users {
		if u.Ready && !u.ended && !(writersOnly && u.ReadOnly) {
			holders = append(holders, id)
		}
	}
	m.mu.Unlock()
	slices.Sort(holders)
	if i := slices.IndexFunc(holders, m.cfg.Live); i >= 0 {
		return model.Errorf(model.CodeConflict, "allocation %.8s still has the volume mounted", holders[i])
	}
	err := m.clean(v, func(_ string, u *user) bool { return !writersOnly || !u.ReadOnly })
	// A boot has ended every use. The record stays for the plugin's return, which may remember the mount, and refuse to detach until it is undone.
	if v.stale && errors.Is(err, errStaged) {
		err = nil
	}
	if err != nil || writersOnly {
		return err
	}
	return m.checkUnrecorded(v, pluginID)
}

// checkUnrecorded returns an error if a volume is mounted but the agent has no record of the mount, which happens when the record was lost.
func (m *Manager) checkUnrecorded(v *volume, pluginID string) error {
	points, err := mountsIn(string(v.below(m.sharedDir(pluginID))))
	if len(points) > 0 {
		return fmt.Errorf("the volume is mounted at %s without a record: stop what uses it, and unmount it", points[0])
	}
	return err
}

// Grow expands a volume that is mounted writable. Other volumes are expanded when they are next mounted.
func (m *Manager) Grow(ctx context.Context, id string, grown *model.CSIVolume) error {
	m.mu.Lock()
	v := m.volumes[id]
	m.mu.Unlock()
	if v == nil {
		return nil
	}
	return m.operate(ctx, v, func() error {
		var writers []string
		m.mu.Lock()
		for id, u := range v.Users {
			if u.Ready && !u.ReadOnly {
				writers = append(writers, id)
			}
		}
		m.mu.Unlock()
		if len(writers) == 0 {
			return nil
		}
		e, err := m.endpoint(v.PluginID)
		if err != nil {
			return err
		}
		args := v.arguments(e, slices.Min(writers))
		args.Secrets = grown.Secrets
		return e.Grow(m.ctx, args, grown.Capacity)
	})
}

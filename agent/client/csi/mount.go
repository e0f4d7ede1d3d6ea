package csi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/drivers/storage/csi"
	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/plugins"
)

const (
	// firstRetry and slowestMount bound the exponential backoff between attempts to mount a volume.
	firstRetry   = 100 * time.Millisecond
	slowestMount = 5 * time.Second
	// grantTimeout limits one request for permission to mount. The leader may block such a request for a few seconds.
	grantTimeout = 30 * time.Second
	// slowNotice is how long a plugin call may take before a task event reports the wait.
	slowNotice = 5 * time.Second
)

// Use is an allocation's use of one volume.
type Use struct {
	AllocID string
	// Claim is the allocation's claim on the volume. If it has several, a writable claim is preferred.
	Claim *model.VolumeClaim
	// Options are the mount options from the claim's volume block.
	Options *model.CSIMountOptions
	// Report is called with a sentence that explains why the task is waiting.
	Report func(string)
}

// errAskAgain means that the volume was released after permission to mount it was requested, so the request must be repeated.
var errAskAgain = model.Errorf(model.CodeUnavailable, "it is being detached from this node")

// notGranted is the leader's reason for not permitting a mount.
type notGranted string

func (e notGranted) Error() string { return string(e) }

// mounting is the state of one call to Mount.
type mounting struct {
	Use
	m *Manager
	v *volume
	u *user
	// These hold the latest reported messages, so that they are not repeated.
	toldWaiting string
	toldSlow    bool
}

// Mount mounts a volume for an allocation, and returns its path. Until ctx ends, it waits for the plugin, for the leader's
// permission and for the storage system. If the volume is already mounted, it returns without contacting any of them.
func (m *Manager) Mount(ctx context.Context, use Use) (string, error) {
	t := m.beginMount(use)
	defer t.end()
	delays := retry.Backoff{First: firstRetry, Max: slowestMount}
	for {
		changed := m.pluginChange()
		target, err := t.try(ctx)
		var withheld notGranted
		switch {
		case ctx.Err() != nil:
			return "", ctx.Err()
		case err == nil:
			return target, nil
		case errors.As(err, &withheld):
			delays.Reset() // no backoff, because the request has already blocked on the leader
		case !retry.Transient(err):
			return "", plugins.Recoverable(fmt.Errorf("volume %q cannot be mounted: %w", use.Claim.Name, err))
		}
		if words := fmt.Sprintf(model.WaitingForVolume+" %q: %v", use.Claim.Name, err); words != t.toldWaiting {
			t.toldWaiting = words
			use.Report(words)
		}
		select {
		case <-changed:
		case <-time.After(delays.Next()):
		case <-ctx.Done():
			return "", ctx.Err()
		}
	}
}

func (m *Manager) beginMount(use Use) *mounting {
	m.mu.Lock()
	defer m.mu.Unlock()
	v := m.volumes[use.Claim.ID]
	if v == nil {
		v = newVolume(use.Claim.ID)
		m.volumes[v.ID] = v
	}
	u := v.Users[use.AllocID]
	if u == nil {
		u = &user{}
		v.Users[use.AllocID] = u
	}
	u.waiting++
	return &mounting{Use: use, m: m, v: v, u: u}
}

// end finishes a call of Mount, and schedules a cleanup if the mount failed or was abandoned.
func (t *mounting) end() {
	t.m.mu.Lock()
	defer t.m.mu.Unlock()
	t.u.waiting--
	if t.u.abandoned() {
		t.m.sweepSoon(t.v)
	}
}

// try makes one attempt to mount. It asks the leader for permission without holding the volume's lock, so that a slow leader
// does not block Release.
func (t *mounting) try(ctx context.Context) (string, error) {
	m, v := t.m, t.v
	if err := t.dropDisconnected(ctx); err != nil {
		return "", err
	}
	if target, err := t.existing(); target != "" || err != nil {
		return target, err
	}
	if _, err := m.endpoint(t.Claim.PluginID); err != nil {
		return "", inPlugin(t.Claim.PluginID, err)
	}
	m.mu.Lock()
	releases := v.releases
	m.mu.Unlock()
	grant, err := t.ask(ctx)
	if err != nil {
		return "", err
	}
	if !t.toldSlow {
		notice := time.AfterFunc(slowNotice, func() {
			t.Report(fmt.Sprintf(model.WaitingForVolume+" %q: plugin %q is mounting it", t.Claim.Name, t.Claim.PluginID))
		})
		defer func() { t.toldSlow = !notice.Stop() }()
	}
	err = m.operate(ctx, v, func() error {
		m.mu.Lock()
		void := v.releases != releases
		m.mu.Unlock()
		if void || ctx.Err() != nil {
			return errAskAgain
		}
		return inPlugin(t.Claim.PluginID, t.mount(grant))
	})
	return v.below(m.sharedDir(t.Claim.PluginID)).target(t.AllocID), err
}

func inPlugin(id string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("plugin %q: %w", id, err)
}

// existing returns the volume's mount path if it is already mounted for the allocation, and otherwise "".
func (t *mounting) existing() (string, error) {
	t.m.mu.Lock()
	ready := t.u.Ready
	block := t.v.Block
	target := t.m.onMachine(t.v).target(t.AllocID)
	t.m.mu.Unlock()
	if !ready {
		return "", nil
	}
	if there, err := isPublished(target, block); !there {
		return "", err
	}
	return target, nil
}

// dropDisconnected undoes the allocation's mount if it is a FUSE file system whose process has ended, as happens
// when its plugin restarts. Such a mount never works again, so a task that restarts gets a new one.
func (t *mounting) dropDisconnected(ctx context.Context) error {
	target, err := t.existing()
	if target == "" || !isFUSE(target) {
		return err
	}
	return t.m.operate(ctx, t.v, func() error {
		if !errors.Is(unix.Statfs(target, new(unix.Statfs_t)), unix.ENOTCONN) {
			return nil
		}
		t.Report(fmt.Sprintf("Volume %q is mounted again, because the process of its file system has ended", t.Claim.Name))
		if err := unmountIn(target, unix.MNT_DETACH); err != nil { // unmount first: many plugins cannot unpublish a path that they cannot stat
			return err
		}
		return inPlugin(t.Claim.PluginID, t.m.clean(t.v, func(id string, _ *user) bool { return id == t.AllocID }))
	})
}

// isPublished reports whether a volume is present at its target path. A device file counts too, because a plugin may create one
// instead of mounting.
func isPublished(target string, block bool) (bool, error) {
	if !block {
		return isMounted(target)
	}
	info, err := os.Stat(target)
	return err == nil && info.Mode()&os.ModeDevice != 0, nil
}

// ask requests the leader's permission to mount. All errors are retryable, except that of an invalid request.
func (t *mounting) ask(ctx context.Context) (*msg.CSIGrantResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, grantTimeout)
	defer cancel()
	grant, err := t.m.cfg.Grant(ctx, t.AllocID, t.Claim.Request)
	switch code := model.CodeOf(err); {
	case code == model.CodeInvalid:
		return nil, err
	case err != nil:
		return nil, model.Errorf(model.CodeUnavailable, "the servers have not granted it: %v", err)
	case grant.Volume == nil || grant.Attachment == nil:
		return nil, notGranted(cmp.Or(grant.Waiting, "it is not attached yet"))
	}
	return grant, nil
}

// mount stages and publishes a volume. It runs inside Manager.operate.
func (t *mounting) mount(grant *msg.CSIGrantResponse) error {
	m, v := t.m, t.v
	if target, err := t.existing(); target != "" || err != nil { // another task of the allocation may have mounted it meanwhile
		return err
	}
	e, err := m.endpoint(t.Claim.PluginID)
	if err != nil {
		return err
	}
	first, err := t.record(grant, e)
	if err != nil {
		return err
	}
	at := m.onMachine(v)
	if err := m.makeShared(v.PluginID, string(at)); err != nil {
		return err
	}
	if err := makeDirs(0o700, at.targetDir(t.AllocID)); err != nil {
		return err
	}
	args := v.arguments(e, t.AllocID)
	args.Context = grant.Volume.Context
	args.Secrets = grant.Volume.Secrets
	args.PublishContext = grant.Attachment.PublishContext
	if v.Staged && first {
		args.Options = cmp.Or(grant.Attachment.MountOptions, grant.Volume.MountOptions)
		if err := makeDirs(0o700, at.targetDir(stagingName), at.staging()); err != nil {
			return err
		}
		if err := e.Stage(m.ctx, args); err != nil {
			return err
		}
	}
	args.ReadOnly = t.Claim.ReadOnly
	args.Options = t.Options.Over(grant.Volume.MountOptions)
	if err := t.publish(e, args, grant.Volume); err != nil {
		return err
	}
	return m.update(v, func() { t.u.Ready = true })
}

// record removes conflicting leftover mounts, and then records on disk that the volume is about to be mounted. first is true if
// no other allocation has it mounted.
func (t *mounting) record(grant *msg.CSIGrantResponse, e *endpoint) (first bool, err error) {
	m, v := t.m, t.v
	want := identity{
		PluginID: t.Claim.PluginID, ExternalID: grant.Volume.ExternalID,
		AccessMode: cmp.Or(grant.Attachment.AccessMode, t.Claim.AccessMode), Block: t.Claim.AttachmentMode == model.AttachBlockDevice,
	}
	if options := cmp.Or(grant.Attachment.MountOptions, grant.Volume.MountOptions); options != nil {
		want.FSType = options.FSType
	}
	if err := t.undoEarlierBoot(); err != nil {
		return false, err
	}
	// Clean up old mounts first: a plugin may refuse a second target path, and can stage a volume with only one set of options.
	err = m.clean(v, func(id string, u *user) bool {
		return id != t.AllocID && u.abandoned() || !u.Ready && u.Begun && v.identity != want
	})
	m.mu.Lock()
	published := v.begun()
	m.mu.Unlock()
	// A staging that could not be undone serves the next user with the same settings.
	if err != nil && (v.identity != want || published && !model.SpansNodes(want.AccessMode)) {
		return false, model.Errorf(model.CodeUnavailable, "an earlier mount on this node is not undone yet: %v", err)
	}
	first = true
	m.mu.Lock()
	inUse := v.Staged || v.begun()
	for id, u := range v.Users {
		first = first && (id == t.AllocID || !u.Ready)
	}
	m.mu.Unlock()
	if inUse && (v.PluginID != want.PluginID || v.ExternalID != want.ExternalID || v.Block != want.Block) {
		return false, model.Errorf(model.CodeUnavailable, "another allocation on this node still has it mounted with other settings")
	}
	return first, m.update(v, func() {
		if !inUse {
			v.identity = want
		}
		first = first || !v.Staged
		v.stale = false
		v.Staged = v.Staged || e.stages
		t.u.Begun = true
		t.u.ReadOnly = t.Claim.ReadOnly
	})
}

// undoEarlierBoot unpublishes what was mounted before the machine booted. A plugin that counts publications would otherwise count
// a path twice, and then never unstage the volume. Only a plugin that is not available yet holds up the mount.
func (t *mounting) undoEarlierBoot() error {
	if !t.v.stale {
		return nil
	}
	err := t.m.clean(t.v, func(_ string, u *user) bool { return !u.Ready })
	if err != nil && model.CodeOf(err) != model.CodeUnavailable {
		t.m.cfg.Logger.Warn("cannot undo the mounts of a CSI volume from before the boot", "volume", t.v.ID, "error", err)
		return nil
	}
	return err
}

// publish has the plugin mount the volume at the target path, and verifies that it did. Otherwise the task would silently write
// to the node's own disk.
func (t *mounting) publish(e *endpoint, args *csi.Mount, granted *model.CSIVolume) error {
	if err := e.Publish(t.m.ctx, args); err != nil {
		return err
	}
	target := t.m.onMachine(t.v).target(t.AllocID)
	there, err := isPublished(target, t.v.Block)
	if !there {
		return cmp.Or(err, fmt.Errorf("it reports success, but nothing is mounted at %s: a plugin in a container needs privileged = true, "+
			"and a stage_publish_base_dir that no other mount covers", target))
	}
	if !granted.GrowsOnNode || t.Claim.ReadOnly {
		return nil
	}
	if err := e.Grow(t.m.ctx, args, granted.Capacity); err != nil { // not fatal: the task can still use the volume at its old size
		t.Report(fmt.Sprintf("Volume %q is mounted, but plugin %q could not expand it: %v", t.Claim.Name, t.Claim.PluginID, err))
	}
	return nil
}

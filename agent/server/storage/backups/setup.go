package backups

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/url"
	"path"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	engine "github.com/steppe-project/steppe/drivers/storage/backup"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/backup"
	"github.com/steppe-project/steppe/model/tenancy/footprint"
)

const (
	// maxAddress limits the bytes of a backup destination's address, and maxAccess those of its credentials and connection settings.
	maxAddress = 1024
	maxAccess  = 512 << 10
	// trialTime is the timeout for testing a backup destination, while an operator waits.
	trialTime = 2 * time.Minute

	beginAnew = "begin new backups with steppe backup init -replace ADDRESS"
)

// destination validates the address of a backup destination. If it is a directory, destination also finds the machine that has it.
func (h *Handlers) destination(snap *state.Snapshot, in *backup.Setup) (at backup.Destination, err error) {
	at.Address = strings.TrimSpace(in.Address)
	switch {
	case len(at.Address) > maxAddress:
		return at, invalid("an address has at most %d bytes", maxAddress)
	case engine.IsS3(at.Address) && in.Machine != "":
		return at, invalid("only a directory is on a machine: leave out -node")
	case engine.IsS3(at.Address):
		at.Endpoint = in.Access.Endpoint
		return at, checkAccess(in.Access)
	case !at.IsDirectory():
		return at, invalid("the address is s3://BUCKET/PREFIX or an absolute directory, not %.200q", at.Address)
	case in.Access != backup.Access{}:
		return at, invalid("a directory needs no endpoint and no credentials")
	}
	at.Address = path.Clean(at.Address)
	if footprint.IsSystemPath(at.Address) {
		return at, invalid("%s belongs to the system: choose a directory such as /mnt/backup", at.Address)
	}
	m, err := h.machine(in.Machine)
	if err != nil {
		return at, invalid("%v", err)
	}
	at.MachineID, at.MachineName = m.ID, m.Meta.Name
	for v := range snap.Volumes(state.Range{}) {
		if v.NodeID == m.ID && v.BackedUp() && overlap(v.HostPath, at.Address) {
			return at, invalid("%s overlaps volume %q, so the backups would contain themselves", at, v.Name)
		}
	}
	return at, nil
}

func checkAccess(a backup.Access) error {
	if len(a.Endpoint) > maxAddress || len(a.Region)+len(a.AccessKeyID)+len(a.SecretAccessKey)+len(a.SessionToken)+len(a.CACert) > maxAccess {
		return invalid("an endpoint has at most %d bytes, and credentials and certificates %d KiB", maxAddress, maxAccess>>10)
	}
	if u, err := url.Parse(a.Endpoint); err == nil && u.User != nil {
		return invalid("the endpoint is shown to others, so it may not contain credentials")
	}
	return nil
}

// mayReplace refuses to replace the backup destination by accident, or while it is still needed.
func mayReplace(snap *state.Snapshot, in *backup.Setup) error {
	now := snap.BackupConfig()
	switch {
	case snap.SchedulerConfig().RestoreHold:
		return onHold(snap)
	case now != nil && !in.Replace:
		return conflict("backups go to %s already. To change the schedule or the credentials, use steppe backup set. To give that address up, add -replace",
			now.Destination)
	case seq.Any(snap.BackupVolumes(), func(v *backup.Volume) bool { return v.Restore.Pending() && v.Restore.Point.Local }):
		return conflict("a volume is being restored from a local copy: wait for that, which steppe backup status shows")
	case now == nil:
		return nil
	case seq.Any(snap.BackupVolumes(), func(v *backup.Volume) bool { return v.Restore.Pending() }):
		return conflict("volumes are still to be restored from %s: see steppe backup status", now.Destination)
	}
	return nil
}

// setUp stores a backup destination after a test write and read have succeeded.
func (h *Handlers) setUp(ctx context.Context, r *msg.BackupSetupRequest) (*msg.BackupSetupResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, trialTime)
	defer cancel()
	in := &r.Setup
	snap, err := h.current(ctx)
	if err != nil {
		return nil, err
	}
	if h.clusterID() == "" {
		return nil, model.Errorf(model.CodeUnavailable, "the cluster has no ID yet")
	}
	next := backup.Config{Settings: backup.DefaultSettings()}
	if now := snap.BackupConfig(); now != nil {
		next.Settings, next.ModifyIndex = now.Settings, now.ModifyIndex
		next.Settings.Disabled = false
		if now.CreateIndex > snap.Rotation().TheftIndex {
			next.FreshKeys = now.FreshKeys
		}
	}
	if next.Destination, err = h.destination(snap, in); err != nil {
		return nil, err
	}
	if in.Follow || in.RunID != "" {
		return h.beginRecovery(ctx, next, in)
	}
	if err := mayReplace(snap, in); err != nil {
		return nil, err
	}
	secret := credentials{Key: cmp.Or(in.Key, engine.NewKey().String()), Access: in.Access}
	if next.Sealed, err = h.seal(ctx, secret); err != nil { // encrypt first, so the destination is never tied to a key that gets lost
		return nil, err
	}
	s, runs, err := h.adopt(ctx, next.Destination, secret, in)
	if err != nil {
		return nil, err
	}
	warnings := []string{in.Access.Warning(), s.VersionsWarning(ctx), leftBehind(snap, next.Destination)}
	warnings = seq.Select(warnings, func(text string) bool { return text != "" })
	key, _ := engine.ParseKey(secret.Key) // it has just opened the destination
	switch digest := fmt.Sprintf("%x ", sha256.Sum256([]byte(key.String()))); {
	case snap.Rotation().TheftIndex == 0:
	case in.Key == "":
		next.FreshKeys += digest
	case !strings.Contains(next.FreshKeys, digest):
		next.Exposed = true
		warnings = append(warnings, "this key may have been on the stolen server, so you can restore with it, but no backup is made: "+beginAnew)
	}
	if len(runs) == 0 { // whoever returns to earlier backups may want to restore the newest of them
		next.Saving.Next = h.cfg.Now().Add(firstAfter).UnixNano()
	}
	reschedule(&next, h.cfg.Now())
	out, err := h.install(ctx, next, runs, func(c backup.Config) fsm.Body { return &fsm.PutBackupConfig{Config: c} })
	if err != nil {
		return nil, err
	}
	out.Result.Warnings = warnings
	if in.Key == "" {
		out.Result.Key = secret.Key
	}
	return out, nil
}

// leftBehind warns of the volumes that cannot be saved at a new address, and whose backups stay at the present one.
func leftBehind(snap *state.Snapshot, next backup.Destination) string {
	var names []string
	for _, v := range included(snap) {
		if snap.BackupVolume(v.ID).Last() != nil && unavailable(snap, v) != nil {
			names = append(names, v.Namespace+"/"+v.Name)
		}
	}
	now := snap.BackupConfig()
	if len(names) == 0 || now == nil || now.Destination.String() == next.String() {
		return ""
	}
	return fmt.Sprintf("these volumes cannot be read now, so their only backups are at %s: %s. Keep that address and its key. "+
		"To restore them, go back to it with steppe backup init -replace -key-file", now.Destination.String(), strings.Join(seq.Abridge(names, 20), ", "))
}

// install proposes the configuration of a new backup destination, and records the runs already stored there.
func (h *Handlers) install(ctx context.Context, next backup.Config, runs []*engine.Run,
	command func(backup.Config) fsm.Body) (*msg.BackupSetupResponse, error) {
	h.writing.Lock()
	if now := h.cfg.Store.Snapshot().BackupConfig(); now != nil && next.ModifyIndex != 0 {
		next.ModifyIndex = now.ModifyIndex // avoid a conflict: a backup that ended meanwhile may have raised the index
	}
	out, err := h.writer.Propose(ctx, "", command(next))
	h.writing.Unlock()
	if err != nil {
		return nil, err
	}
	next.CreateIndex, next.ModifyIndex = out.Index, out.Index
	if err := h.recordRuns(ctx, &next, runs, nil); err != nil {
		h.cfg.Logger.Warn("the backups that the address has already are not listed until the next run", "error", err)
	}
	return &msg.BackupSetupResponse{WriteMeta: msg.WriteMeta{Index: out.Index}, Result: backup.SetupResult{Config: public(&next)}}, nil
}

// adopt makes this cluster the owner of a backup destination that is empty, or whose key was given. It returns the runs stored there.
func (h *Handlers) adopt(ctx context.Context, at backup.Destination, secret credentials, in *backup.Setup) (*site, []*engine.Run, error) {
	how := engine.Create
	if in.Key != "" {
		how = engine.OpenSite
	}
	s, err := h.openWith(ctx, at, secret, how)
	switch {
	case errors.Is(err, engine.ErrExists):
		return nil, nil, conflict("%v. To go on with them, give their key with -key-file. To restore them, see steppe init -restore", err)
	case errors.Is(err, engine.ErrNoBackups) && in.Key != "":
		return nil, nil, invalid("%v. Check the address, or leave out the key to begin anew", err)
	case err != nil:
		return nil, nil, invalid("%v", err)
	}
	owner, err := s.Owner(ctx)
	if err == nil && owner.ClusterID != "" && owner.ClusterID != h.clusterID() && !in.TakeOver {
		return nil, nil, conflict("%s belongs to another cluster (%s). With -take-over that one stops making backups, and its backups expire "+
			"as this cluster makes new ones", at, owner.Name)
	}
	if err != nil && !in.TakeOver {
		return nil, nil, invalid("%s: %v", at, err)
	}
	runs, err := readableRuns(ctx, s)
	if err == nil {
		err = h.claim(ctx, s)
	}
	if err != nil {
		return nil, nil, invalid("%s: %v", at, err)
	}
	return s, runs, nil
}

// readableRuns returns the runs whose records are not damaged, the oldest first.
func readableRuns(ctx context.Context, s *site) ([]*engine.Run, error) {
	runs, err := s.Runs(ctx)
	if errors.Is(err, engine.ErrDamaged) {
		return runs, nil
	}
	return runs, err
}

// change changes the settings. New credentials are tried before they are stored.
func (h *Handlers) change(ctx context.Context, r *msg.BackupChangeRequest) (*msg.BackupConfigResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, trialTime)
	defer cancel()
	in := &r.Change
	snap, now, err := h.configured(ctx)
	if err != nil {
		return nil, err
	}
	if err := checkSettings(in.Apply(now.Settings), h.cfg.Now()); err != nil {
		return nil, err
	}
	if in.TakeOver && snap.SchedulerConfig().RestoreHold {
		return nil, onHold(snap)
	}
	var sealed, endpoint string
	if in.Access != nil || in.TakeOver {
		if sealed, endpoint, err = h.reconnect(ctx, now, in); err != nil {
			return nil, err
		}
	}
	return h.update(ctx, now, func(c *backup.Config) {
		before := c.Settings
		resettle(c, in.Apply(before), h.cfg.Now())
		if in.TakeOver {
			c.Yielded, c.Displaced = "", false
		}
		if c.Follows() && in.Disabled != nil && !*in.Disabled && !before.Disabled {
			changeFollowing(c, func(f *backup.Following) { f.ClusterID = "" })
		}
		if sealed != "" {
			c.Sealed, c.Destination.Endpoint = sealed, endpoint
			c.Saving.Attempts, c.Verifying.Attempts = 0, 0 // reset the backoff, so that failed work is retried at once
		}
	})
}

// reconnect opens the backup destination with the changed credentials, and takes ownership of it if requested.
func (h *Handlers) reconnect(ctx context.Context, now *backup.Config, in *backup.Change) (sealed, endpoint string, err error) {
	secret, err := h.unseal(ctx, now)
	if err != nil {
		return "", "", err
	}
	if a := in.Access; a != nil {
		if now.Destination.IsDirectory() {
			return "", "", invalid("%s is a directory, which needs no endpoint and no credentials", now.Destination)
		}
		if a.Endpoint != "" && a.Endpoint != secret.Access.Endpoint && a.AccessKeyID == "" {
			return "", "", invalid("the stored credentials are not sent to another endpoint: give credentials with it")
		}
		merged := secret.Access
		merged.Endpoint, merged.Region, merged.CACert = cmp.Or(a.Endpoint, merged.Endpoint), cmp.Or(a.Region, merged.Region), cmp.Or(a.CACert, merged.CACert)
		if a.AccessKeyID != "" {
			merged.AccessKeyID, merged.SecretAccessKey, merged.SessionToken = a.AccessKeyID, a.SecretAccessKey, a.SessionToken
		}
		if err := checkAccess(merged); err != nil {
			return "", "", err
		}
		secret.Access = merged
	}
	s, err := h.openWith(ctx, now.Destination, secret, engine.OpenSite)
	if err == nil && in.TakeOver {
		err = h.claim(ctx, s)
	}
	if err != nil {
		return "", "", invalid("%v. Nothing was changed", err)
	}
	sealed, err = h.seal(ctx, secret)
	return sealed, secret.Access.Endpoint, err
}

func (h *Handlers) requestRun(ctx context.Context, _ *msg.BackupStartRequest) (*msg.BackupConfigResponse, error) {
	snap, now, err := h.configured(ctx)
	switch {
	case err != nil:
		return nil, err
	case snap.SchedulerConfig().RestoreHold:
		return nil, onHold(snap)
	case now.Settings.Disabled:
		return nil, errDisabled
	}
	return h.update(ctx, now, func(c *backup.Config) { c.Saving.Requested++ })
}

func (h *Handlers) requestVerification(ctx context.Context, _ *msg.BackupStartRequest) (*msg.BackupConfigResponse, error) {
	_, now, err := h.configured(ctx)
	if err != nil {
		return nil, err
	}
	return h.update(ctx, now, func(c *backup.Config) { c.Verifying.Requested++ })
}

// resettle gives a configuration other settings, and moves its next runs if they depend on the difference.
func resettle(c *backup.Config, next backup.Settings, now time.Time) {
	before := c.Settings
	c.Settings = next
	if before.Schedule != next.Schedule || before.TimeZone != next.TimeZone || before.Disabled != next.Disabled {
		scheduleRuns(c, now)
	}
	if before.VerifyEvery != next.VerifyEvery {
		scheduleVerification(c, now)
	}
}

// WithSettings returns the command that gives a configuration other settings.
func WithSettings(c backup.Config, next backup.Settings, now time.Time) (*fsm.PutBackupConfig, error) {
	resettle(&c, next, now)
	return &fsm.PutBackupConfig{Config: c}, checkSettings(next, now)
}

package fsm

import (
	"maps"
	"slices"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/backup"
	"github.com/steppe-project/steppe/model/repos"
)

// PutBackupConfig stores the backup configuration. It fails with conflict if ModifyIndex is stale. A CreateIndex of 0 means
// that the backup destination is new, so the records of the old destination are removed. Local copies stay, except in a
// restored cluster. No value.
type PutBackupConfig struct{ Config backup.Config }

func (c *PutBackupConfig) apart() string { return "backup config" }

func (c *PutBackupConfig) apply(x *tx) (result, error) {
	next, now := c.Config, x.BackupConfig()
	if next.Destination.Address == "" || next.Sealed == "" {
		return nil, model.Errorf(model.CodeInvalid, "backups need an address and a sealed key")
	}
	if now == nil && next.ModifyIndex != 0 || now != nil && now.ModifyIndex != next.ModifyIndex {
		return nil, changedMeanwhile("the configuration of backups")
	}
	if next.CreateIndex == 0 {
		next.CreateIndex = x.index
		for _, r := range slices.Collect(x.BackupRuns()) {
			x.Delete(r)
		}
		for _, v := range slices.Collect(x.BackupVolumes()) {
			if v.Local == nil || next.Recovery != nil {
				x.Delete(v)
				continue
			}
			x.Put(&backup.Volume{ID: v.ID, Namespace: v.Namespace, NamespaceID: v.NamespaceID, Name: v.Name, NodeName: v.NodeName, Local: v.Local})
		}
		deleteAll(x.Txn, x.BackupLogs())
	}
	next.ModifyIndex = x.index
	x.Put(&next)
	return nil, nil
}

// wantBackups has the leader save some volumes at once.
func (x *tx) wantBackups(volumes []string) {
	if len(volumes) == 0 || x.BackupConfig() == nil {
		return
	}
	next := *x.BackupConfig()
	wanted := map[string]uint64{}
	maps.Copy(wanted, next.WantedVolumes())
	for _, id := range volumes {
		wanted[id] = x.index
	}
	next.Wanted, next.ModifyIndex = &backup.Wanted{Volumes: wanted}, x.index
	x.Put(&next)
}

// RecordBackups writes and removes the records of backup runs and volume backups. It does not change restores and local
// copies, and keeps a record that has those or a pending restore. It fails with conflict if the backup destination has changed,
// that is, if ConfigIndex is not the configuration's CreateIndex. No value.
type RecordBackups struct {
	ConfigIndex               uint64
	Runs                      []backup.Run    `msg:",omitempty"`
	Volumes                   []backup.Volume `msg:",omitempty"`
	RemoveRuns, RemoveVolumes []string        `msg:",omitempty"`
}

func (c *RecordBackups) apply(x *tx) (result, error) {
	if now := x.BackupConfig(); now == nil || now.CreateIndex != c.ConfigIndex {
		return nil, changedMeanwhile("the address of backups")
	}
	for _, r := range c.Runs {
		x.Put(&r)
	}
	for _, id := range c.RemoveRuns {
		x.Delete(&backup.Run{ID: id})
	}
	for _, v := range c.Volumes {
		v.Restore, v.Local, v.NamespaceID = nil, nil, ""
		if now := x.BackupVolume(v.ID); now != nil {
			v.Restore, v.Local, v.NamespaceID = now.Restore, now.Local, now.NamespaceID
		}
		if x.Volume(v.ID) != nil {
			v.NamespaceID = x.NamespaceID(v.Namespace)
		}
		x.Put(&v)
	}
	for _, id := range c.RemoveVolumes {
		if now := x.BackupVolume(id); now != nil && !now.Restore.Pending() && now.Local == nil {
			x.Delete(now)
		}
	}
	return nil, nil
}

// BeginRestore asks the leader to restore a backup into a volume. If Volume has no ModifyIndex, it is created. A new volume, or
// one that NodeID moves to another node, cannot be claimed until its data is restored. It fails with conflict if the volume has
// changed, is moving, or is being restored in place. No value.
type BeginRestore struct {
	Volume  model.HostVolume
	NodeID  string
	Restore backup.Restore
}

func (c *BeginRestore) apply(x *tx) (result, error) {
	v, n := c.Volume, x.Node(c.NodeID)
	now, saved := x.Volume(v.ID), x.BackupVolume(v.ID)
	switch {
	case n == nil || x.BackupConfig() == nil && !c.Restore.Point.Local || c.Restore.ID == "":
		return nil, model.Errorf(model.CodeInvalid, "a restore needs an id, a node and backups")
	case now == nil:
		v = v.MovedTo(n)
		v.Closed = model.VolumeRestoring
		if _, err := (&PutVolume{Volume: v}).apply(x); err != nil {
			return nil, err
		}
	case now.ModifyIndex != v.ModifyIndex || now.State != model.VolumeReady:
		return nil, changedMeanwhile("volume " + v.Name)
	case now.Closed == "" && saved != nil && saved.Restore.Pending():
		return nil, model.Errorf(model.CodeConflict, "volume %q is being restored already: see steppe backup status", v.Name)
	case now.NodeID != n.ID:
		v = *now
		v.Closed = model.VolumeRestoring
		if err := x.relocate(v, n); err != nil {
			return nil, err
		}
	case x.VolumeCopies(v.ID).Move.Active():
		return nil, model.Errorf(model.CodeConflict, "volume %q is being moved: wait, or run steppe volume move -cancel %[1]s", v.Name)
	}
	restore := c.Restore
	restore.Phase, restore.Began = backup.Waiting, x.time
	if saved != nil && saved.Restore.Pending() {
		restore.LostNodeID = saved.Restore.LostNodeID
	}
	x.putRestore(v.ID, &restore)
	return nil, nil
}

// BeginRestores atomically begins the restores of several volumes. If one fails, it returns that error and begins none. No value.
type BeginRestores struct{ Restores []BeginRestore }

func (c *BeginRestores) apply(x *tx) (result, error) {
	for i := range c.Restores {
		if _, err := c.Restores[i].apply(x); err != nil {
			return nil, err
		}
	}
	return nil, nil
}

// putRestore stores a restore in a volume's backup record. Either the volume or that record must exist.
func (x *tx) putRestore(volumeID string, r *backup.Restore) {
	row := x.backupRow(volumeID)
	row.Restore = r
	x.Put(&row)
}

// backupRow returns a copy of a volume's backup record, or a new one, with the volume's present definition.
func (x *tx) backupRow(volumeID string) backup.Volume {
	row := backup.Volume{ID: volumeID}
	if now := x.BackupVolume(volumeID); now != nil {
		row = *now
	}
	if v := x.Volume(volumeID); v != nil {
		row.Namespace, row.Name, row.NodeName, row.Record = v.Namespace, v.Name, v.NodeName, new(*v)
		row.NamespaceID = x.NamespaceID(v.Namespace)
	}
	return row
}

// AdvanceRestore updates a pending restore. If NodeID is set, the closed volume is first assigned to that node. The phases
// Restored and Skipped open the volume to claims again. It fails with conflict if the restore has ended or been replaced, or if
// the volume has moved since the caller read it. No value.
type AdvanceRestore struct {
	Volume    VolumeEpoch
	RestoreID string
	Phase     string
	NodeID    string `msg:",omitempty"`
	Problem   string `msg:",omitempty"`
	// Swapping allows the node to replace the volume's data. BeforeSwap makes the command fail with conflict if that has already been allowed.
	Swapping, BeforeSwap bool `msg:",omitempty"`
	// HostPath is where the node put the restored data, and SetAside is where it moved the previous data.
	HostPath, SetAside string `msg:",omitempty"`
	// Reaches is the time of the data, if a log was applied to its end.
	Reaches int64 `msg:",omitempty"`
	// Evals are for the jobs that have waited for the volume.
	Evals []*model.Evaluation `msg:",omitempty"`
}

func (c *AdvanceRestore) apply(x *tx) (result, error) {
	saved := x.BackupVolume(c.Volume.ID)
	if saved == nil || !saved.Restore.Pending() || saved.Restore.ID != c.RestoreID {
		return nil, model.Errorf(model.CodeConflict, "the restore has ended, or another one has taken its place")
	}
	if c.BeforeSwap && saved.Restore.Swapping {
		return nil, model.Errorf(model.CodeConflict, "it is too late, because the node is swapping the data")
	}
	next := *saved.Restore
	next.Phase, next.Problem, next.SetAside, next.Swapping = c.Phase, c.Problem, c.SetAside, c.Swapping
	next.Reaches = max(next.Reaches, c.Reaches)
	if !next.Pending() {
		next.Ended = x.time
	}
	if c.Phase != backup.Failed {
		if err := c.changeVolume(x); err != nil {
			return nil, err
		}
	}
	next.Unplaced = next.Unplaced && c.NodeID == ""
	x.putRestore(c.Volume.ID, &next)
	return nil, x.putEvals(c.Evals, nil)
}

func (c *AdvanceRestore) changeVolume(x *tx) error {
	v, err := x.unmoved(c.Volume)
	if err != nil {
		return err
	}
	if c.NodeID != "" && c.NodeID != v.NodeID {
		n := x.Node(c.NodeID)
		if n == nil || v.Closed != model.VolumeRestoring {
			return model.Errorf(model.CodeConflict, "volume %q cannot go to that node any more", v.Name)
		}
		if err := x.relocate(*v, n); err != nil {
			return err
		}
	}
	if c.Phase != backup.Restored && c.Phase != backup.Skipped {
		return nil
	}
	opened := *x.Volume(v.ID)
	if opened.Closed == model.VolumeRestoring {
		opened.Closed = ""
	}
	opened.OnFirstUse = c.Phase == backup.Skipped && opened.Managed() && c.HostPath == ""
	if c.HostPath != "" {
		opened.HostPath = c.HostPath
	}
	x.putVolume(opened)
	return nil
}

// BeginRecovery follows the restore of a snapshot into a different cluster. It closes every volume to claims until the leader
// has restored its backup, which Points names by volume ID. Config replaces the original cluster's backup configuration. Static
// holds records for the static volumes that had none. It fails with conflict unless scheduling is on hold. No value.
type BeginRecovery struct {
	Config backup.Config
	Points map[string]backup.Point
	Static []model.HostVolume `msg:",omitempty"`
	// WithLogs brings databases forward to the last commit that was shipped.
	WithLogs bool `msg:",omitempty"`
	// Images has the keys of the images in the backup, which were saved after its state.
	Images []string `msg:",omitempty"`
}

func (c *BeginRecovery) apart() string { return "backup config" }

func (c *BeginRecovery) apply(x *tx) (result, error) {
	if c.Config.Recovery == nil || !x.SchedulerConfig().RestoreHold {
		return nil, model.Errorf(model.CodeConflict, "only a cluster that has just been restored, and is on hold, can get all volumes back")
	}
	former, bases := x.formerPrimaries(), x.basesOfOpenLogs()
	if _, err := (&PutBackupConfig{Config: c.Config}).apply(x); err != nil {
		return nil, err
	}
	for _, v := range former {
		x.Put(v)
	}
	for _, v := range c.Static {
		if _, err := (&PutVolume{Volume: v}).apply(x); err != nil {
			return nil, err
		}
	}
	for _, a := range slices.Collect(x.Alerts()) {
		x.Delete(a) // the old cluster's alerts would never resolve while scheduling is on hold
	}
	for _, copies := range slices.Collect(x.AllVolumeCopies()) {
		x.Delete(copies) // the copies are on the old cluster's nodes
	}
	x.forgetReplicas()
	x.endSignOns()
	for _, key := range c.Images {
		if _, err := (&TrackImage{Digest: key, SavedTo: new(c.Config.Destination.String())}).apply(x); err != nil {
			return nil, err
		}
	}
	for _, v := range slices.Collect(x.Volumes(state.Range{})) {
		if v.State != model.VolumeReady || repos.IsFork(x.Txn.Namespace(v.Namespace)) {
			x.Delete(v) // it was being deleted, or goes with its fork
			continue
		}
		closed := *v
		closed.Closed = model.VolumeRestoring
		x.putVolume(closed)
		r := &backup.Restore{ID: c.Config.Recovery.RunID, Phase: backup.Missing, Source: v.ID, LostNodeID: v.NodeID, Unplaced: true, Began: x.time}
		if point, ok := c.Points[v.ID]; ok {
			r.Phase, r.Point = backup.Waiting, point
		} else if base, ok := bases[v.ID]; ok && c.WithLogs { // a replica had just taken over
			r.Phase, r.Source, r.Point = backup.Waiting, base.Source, base.Point
		}
		if c.WithLogs && r.Point.Base != nil {
			r.Until = backup.EndOfLog
		}
		x.putRestore(v.ID, r)
	}
	return nil, nil
}

// endSignOns deletes the tokens from single sign-on. Their holders may have left since the backup, which their provider knows.
func (x *tx) endSignOns() {
	for _, row := range slices.Collect(x.ACLRows(acl.Tokens, state.Range{})) {
		if row.Token.Person != nil && x.follows(recoveryEndsSignOns) {
			x.Delete(row.Token)
		}
	}
}

// EndRecovery finishes a recovery from backup: it removes the nodes of the original cluster, and resumes scheduling. It fails
// with conflict unless an operator has allowed the recovered cluster to resume. It returns no value.
type EndRecovery struct {
	NodeIDs []string
	Evals   []*model.Evaluation
}

func (c *EndRecovery) apart() string { return "backup config" }

func (c *EndRecovery) apply(x *tx) (result, error) {
	now := x.BackupConfig()
	if !now.Recovering() || now.Recovery.ReleasedAt == 0 {
		return nil, model.Errorf(model.CodeConflict, "the cluster is not waiting to resume")
	}
	x.expireForks()
	config, scheduler := *now, *x.SchedulerConfig()
	config.Recovery = new(*now.Recovery)
	config.Recovery.ResumedAt, config.ModifyIndex = x.time, x.index
	x.Put(&config)
	scheduler.RestoreHold, scheduler.ModifyIndex = false, x.index
	x.Put(&scheduler)
	if f := now.Recovery.Following; f != nil && !f.AsIs {
		x.catchUpDatabases()
	}
	_, err := (&DeregisterNodes{NodeIDs: c.NodeIDs, Evals: c.Evals}).apply(x)
	return nil, err
}

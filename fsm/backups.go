package fsm

import (
	"slices"

	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/backup"
)

// PutBackupConfig stores the configuration of backups. It fails with conflict if ModifyIndex is stale. A CreateIndex
// of 0 says that the address is new, so the records of the old one are removed. No value.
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
			x.Delete(v)
		}
	}
	next.ModifyIndex = x.index
	x.Put(&next)
	return nil, nil
}

// RecordBackups writes and removes the records of runs and of volumes' backups. It leaves restores as they are, and
// keeps the record of one that is pending. It fails with conflict if the address is no longer the one with the
// CreateIndex ConfigIndex. No value.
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
		v.Restore = nil
		if now := x.BackupVolume(v.ID); now != nil {
			v.Restore = now.Restore
		}
		x.Put(&v)
	}
	for _, id := range c.RemoveVolumes {
		if now := x.BackupVolume(id); now != nil && !now.Restore.Pending() {
			x.Delete(now)
		}
	}
	return nil, nil
}

// BeginRestore asks the leader to restore a backup into a volume. A Volume without a ModifyIndex is created. That one,
// and one that goes to another node by NodeID, is closed until its data is there. It fails with conflict if the volume
// has changed, is moving, or is being restored in place. No value.
type BeginRestore struct {
	Volume  model.HostVolume
	NodeID  string
	Restore backup.Restore
}

func (c *BeginRestore) apply(x *tx) (result, error) {
	v, n := c.Volume, x.Node(c.NodeID)
	now, saved := x.Volume(v.ID), x.BackupVolume(v.ID)
	switch {
	case n == nil || x.BackupConfig() == nil || c.Restore.ID == "":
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

// BeginRestores begins the restores of several volumes, or fails as one of them does and begins none. No value.
type BeginRestores struct{ Restores []BeginRestore }

func (c *BeginRestores) apply(x *tx) (result, error) {
	for i := range c.Restores {
		if _, err := c.Restores[i].apply(x); err != nil {
			return nil, err
		}
	}
	return nil, nil
}

// putRestore sets the restore of a volume that exists, or has a record of backups.
func (x *tx) putRestore(volumeID string, r *backup.Restore) {
	row := backup.Volume{ID: volumeID}
	if now := x.BackupVolume(volumeID); now != nil {
		row = *now
	}
	if v := x.Volume(volumeID); v != nil {
		row.Namespace, row.Name, row.NodeName, row.Record = v.Namespace, v.Name, v.NodeName, new(*v)
	}
	row.Restore = r
	x.Put(&row)
}

// AdvanceRestore changes a pending restore. NodeID gives the closed volume to that node first. The phases Restored and
// Skipped open the volume. It fails with conflict if the restore has ended or been replaced, or if the volume is no
// longer where the caller saw it. No value.
type AdvanceRestore struct {
	Volume    VolumeEpoch
	RestoreID string
	Phase     string
	NodeID    string `msg:",omitempty"`
	Problem   string `msg:",omitempty"`
	// Swapping lets the node replace the data. With BeforeSwap, the command fails with conflict after that.
	Swapping, BeforeSwap bool `msg:",omitempty"`
	// HostPath is where the node has put the data, and SetAside where it has put what that replaced.
	HostPath, SetAside string `msg:",omitempty"`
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

// BeginRecovery closes every volume of a state that has been restored into another cluster, until the leader has
// restored the backup that Points has for it by ID. Config replaces the configuration, which was the other cluster's.
// Static are records for the static volumes that had none. It fails with conflict unless scheduling is on hold. No value.
type BeginRecovery struct {
	Config backup.Config
	Points map[string]backup.Point
	Static []model.HostVolume `msg:",omitempty"`
}

func (c *BeginRecovery) apart() string { return "backup config" }

func (c *BeginRecovery) apply(x *tx) (result, error) {
	if c.Config.Recovery == nil || !x.SchedulerConfig().RestoreHold {
		return nil, model.Errorf(model.CodeConflict, "only a cluster that has just been restored, and is on hold, can get all volumes back")
	}
	if _, err := (&PutBackupConfig{Config: c.Config}).apply(x); err != nil {
		return nil, err
	}
	for _, v := range c.Static {
		if _, err := (&PutVolume{Volume: v}).apply(x); err != nil {
			return nil, err
		}
	}
	for _, a := range slices.Collect(x.Alerts()) {
		x.Delete(a) // they are about the other cluster, and no rule would end them during the hold
	}
	for _, copies := range slices.Collect(x.AllVolumeCopies()) {
		x.Delete(copies) // they are on the other cluster's nodes
	}
	for _, v := range slices.Collect(x.Volumes(state.Range{})) {
		if v.State != model.VolumeReady {
			x.Delete(v) // it was being deleted
			continue
		}
		closed := *v
		closed.Closed = model.VolumeRestoring
		x.putVolume(closed)
		r := &backup.Restore{ID: c.Config.Recovery.RunID, Phase: backup.Missing, Source: v.ID, LostNodeID: v.NodeID, Unplaced: true, Began: x.time}
		if point, ok := c.Points[v.ID]; ok {
			r.Phase, r.Point = backup.Waiting, point
		}
		x.putRestore(v.ID, r)
	}
	return nil, nil
}

// EndRecovery forgets the nodes of the cluster that a backup was made in, and resumes scheduling. It fails with
// conflict unless an operator has released the cluster. No value.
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
	config, scheduler := *now, *x.SchedulerConfig()
	config.Recovery = new(*now.Recovery)
	config.Recovery.ResumedAt, config.ModifyIndex = x.time, x.index
	x.Put(&config)
	scheduler.RestoreHold, scheduler.ModifyIndex = false, x.index
	x.Put(&scheduler)
	_, err := (&DeregisterNodes{NodeIDs: c.NodeIDs, Evals: c.Evals}).apply(x)
	return nil, err
}

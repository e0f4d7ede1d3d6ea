package fsm

import (
	"slices"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/backup"
)

// RecordLogs writes and removes the records of databases' logs. An open log ends the one that its database had before. It fails
// with conflict if a ModifyIndex is stale, or if ConfigIndex is not the CreateIndex of the backups' configuration. No value.
type RecordLogs struct {
	ConfigIndex uint64
	Logs        []backup.Log `msg:",omitempty"`
	Remove      []string     `msg:",omitempty"`
	// Wanted has the IDs of volumes that need a backup, because their logs have no base.
	Wanted []string `msg:",omitempty"`
}

func (c *RecordLogs) apply(x *tx) (result, error) {
	if now := x.BackupConfig(); now == nil || now.CreateIndex != c.ConfigIndex {
		return nil, changedMeanwhile("the address of backups")
	}
	for _, l := range c.Logs {
		if now := x.BackupLog(l.ID); l.ID == "" || now == nil && l.ModifyIndex != 0 || now != nil && now.ModifyIndex != l.ModifyIndex {
			return nil, changedMeanwhile("the log of " + l.Name)
		}
		if open := x.OpenLog(l.Namespace, l.Name); l.Source != nil && open != nil && open.ID != l.ID {
			x.endLog(*open)
		}
		l.ModifyIndex = x.index
		x.Put(&l)
	}
	for _, id := range c.Remove {
		if l := x.BackupLog(id); l != nil {
			x.Delete(l)
		}
	}
	x.wantBackups(c.Wanted)
	return nil, nil
}

func (x *tx) endLog(l backup.Log) {
	l.Source, l.Problem, l.ModifyIndex = nil, "", x.index
	x.Put(&l)
}

// catchUpDatabases has a standby cluster fetch its databases once more, with their logs, before their jobs start.
func (x *tx) catchUpDatabases() {
	for _, row := range slices.Collect(x.BackupVolumes()) {
		v, last := x.Volume(row.ID), row.Restore
		if v == nil || last == nil || last.Point.Base == nil || last.Phase != backup.Restored && !last.Pending() {
			continue
		}
		next := *last
		if last.Phase == backup.Restored {
			next.Earlier, next.EarlierNodeID = &last.Point, v.NodeID
		}
		next.ID += "+log" // an attempt without the log must not end it
		next.Phase, next.Until, next.Swapping, next.Began, next.Ended = backup.Waiting, backup.EndOfLog, false, x.time, 0
		closed := *v
		closed.Closed = model.VolumeRestoring
		x.putVolume(closed)
		x.putRestore(v.ID, &next)
	}
}

package fsm

import (
	"slices"

	"github.com/steppe-project/steppe/model/backup"
)

// RecordLocalCopies writes the records of volumes' local copies. For the volumes in Remove, it removes that record and any ended
// restore of a local copy. No value.
type RecordLocalCopies struct {
	Put    []backup.Local `msg:",omitempty"`
	Remove []string       `msg:",omitempty"`
}

func (*RecordLocalCopies) needsNewestLevel() bool { return true }

func (c *RecordLocalCopies) apply(x *tx) (result, error) {
	for _, local := range c.Put {
		if x.Volume(local.VolumeID) != nil || x.BackupVolume(local.VolumeID) != nil {
			row := x.backupRow(local.VolumeID)
			row.Local = &local
			x.Put(&row)
		}
	}
	for _, id := range c.Remove {
		now := x.BackupVolume(id)
		if now == nil {
			continue
		}
		row := *now
		row.Local = nil
		if row.NamesLocal() && !row.Restore.Pending() {
			row.Restore = nil
		}
		if len(row.Points) == 0 && row.Problem == "" && row.Restore == nil {
			x.Delete(now)
		} else {
			x.Put(&row)
		}
	}
	return nil, nil
}

func (c *BeginRestore) needsNewestLevel() bool { return c.Restore.Point.Local }

func (c *BeginRestores) needsNewestLevel() bool {
	return slices.ContainsFunc(c.Restores, func(r BeginRestore) bool { return r.needsNewestLevel() })
}

package backup

import (
	"time"

	"github.com/steppe-project/steppe/model"
)

// LocalPercent is the share of a node's disk for volumes that all local copies on it may take.
const LocalPercent = 20

// Covers reports whether a volume is saved at the address of backups. c may be nil.
func (c *Config) Covers(v *model.HostVolume) bool {
	return c != nil && !c.Settings.Disabled && v.BackedUp()
}

// LocalOf returns the record of the local copies that a volume has on its present node, which may be empty. v may be nil.
func (v *Volume) LocalOf(live *model.HostVolume) Local {
	if v == nil || v.Local == nil || v.Local.NodeID != live.NodeID || v.Local.Epoch != live.Epoch {
		return Local{VolumeID: live.ID, NodeID: live.NodeID, Epoch: live.Epoch}
	}
	return *v.Local
}

// TriedSince reports whether the last attempt began at a time or later. One in the future is from before the clock was set back.
func (l Local) TriedSince(since int64, now time.Time) bool {
	return since <= l.Tried && l.Tried <= now.UnixNano()
}

// NamesLocal reports whether the record has local copies, or the restore of one.
func (v *Volume) NamesLocal() bool {
	return v.Local != nil || v.Restore != nil && v.Restore.Point.Local
}

// LocalPoints returns the local copies, the newest first.
func (v *Volume) LocalPoints() []Point {
	if v.Local == nil {
		return nil
	}
	return v.Local.Points
}

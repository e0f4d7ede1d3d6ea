package verdict

import (
	"cmp"
	"slices"
	"time"

	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/backup"
	"github.com/steppe-project/steppe/model/loss"
	"github.com/steppe-project/steppe/model/replica"
)

// logLag is how far the shipped log of a database is usually behind at most.
const logLag = time.Minute

// Storage is the part of the state that Protection needs.
type Storage interface {
	Volumes
	BackupConfig() *backup.Config
	BackupVolume(id string) *backup.Volume
	RestoreWindows(namespace, database string) []backup.Window
	OpenLog(namespace, database string) *backup.Log
	HasBase(*backup.Log) bool
}

// Volumes is the part of Storage that has the live copies.
type Volumes interface {
	Volume(id string) *model.HostVolume
	VolumeCopies(id string) model.VolumeCopies
	PairOn(*model.HostVolume) *replica.Pair
	DatabaseOn(*model.HostVolume) *model.Job
}

// Copy is a copy of a volume's data. The zero value stands for none.
type Copy struct {
	Source loss.Source
	// At is the time of its data. For a replica that is Current, it is since when that has been so.
	At int64
	// Current is set for a replica that commits wait for, unless it is Asynchronous too.
	Current, Asynchronous bool
	// Lag is how old the copy usually gets before it is renewed, if that is soon.
	Lag time.Duration
	// MachineID is where it lies. It is empty for a bucket.
	MachineID string
	// Member is set for a replica.
	Member replica.Member
}

// Exists reports whether there is a copy.
func (c Copy) Exists() bool { return c.Source != "" }

// Replica returns the newest copy that the replica of a database, or a former member, has of its primary's volume.
func Replica(s Volumes, v *model.HostVolume) Copy {
	return SurvivingReplica(s, v, func(string) bool { return true })
}

// SurvivingReplica is like Replica, but passes over the machines that do not survive.
func SurvivingReplica(s Volumes, v *model.HostVolume, survives func(machineID string) bool) Copy {
	pair := s.PairOn(v)
	if pair == nil || pair.Primary.VolumeID != v.ID {
		return Copy{}
	}
	for _, m := range pair.Fallbacks() {
		if other := s.Volume(m.VolumeID); other != nil && survives(other.NodeID) {
			current := pair.Mode == replica.InSync && m == pair.Replica
			return Copy{Source: loss.Replica, At: pair.Since, Current: current, Asynchronous: current && pair.Asynchronous, MachineID: other.NodeID, Member: m}
		}
	}
	return Copy{}
}

// Standby returns a volume's standby, once that is whole.
func Standby(s Volumes, v *model.HostVolume) Copy {
	standby := s.VolumeCopies(v.ID).Standby
	if standby == nil || standby.At == 0 {
		return Copy{}
	}
	return Copy{Source: loss.Standby, At: standby.At, Lag: v.Policy.StandbyEvery(), MachineID: standby.NodeID}
}

// Backup returns the newest data that undamaged backups and a database's log have of a volume.
func Backup(s Storage, v *model.HostVolume) Copy {
	config := s.BackupConfig()
	if config == nil {
		return Copy{}
	}
	c := Copy{Source: loss.Backup, MachineID: config.Destination.MachineID}
	if whole := NewestWhole(s.BackupVolume(v.ID)); whole != nil {
		c.At = whole.At
	}
	if job := s.DatabaseOn(v); job != nil {
		c.Lag = logLag
		for _, w := range s.RestoreWindows(job.Namespace, job.ID) {
			c.At = max(c.At, w.To)
		}
	}
	if c.At == 0 {
		return Copy{}
	}
	return c
}

// NewestWhole returns a volume's newest backup that is not known to be damaged, or nil. The record may be nil.
func NewestWhole(record *backup.Volume) *backup.Point {
	points := cmp.Or(record, &backup.Volume{}).Points
	if i := slices.IndexFunc(points, func(p backup.Point) bool { return !p.Damaged }); i >= 0 {
		return &points[i]
	}
	return nil
}

// Best returns the newest copy from which volumes that are used together can all come back. survives is not asked about a bucket.
func Best(s Storage, together []*model.HostVolume, survives func(machineID string) bool) (best Copy) {
	for _, kind := range []func(*model.HostVolume) Copy{
		func(v *model.HostVolume) Copy { return SurvivingReplica(s, v, survives) },
		func(v *model.HostVolume) Copy { return Standby(s, v) },
		func(v *model.HostVolume) Copy { return Backup(s, v) },
	} {
		switch c := ofAll(together, kind, survives); {
		case c.Current:
			return c
		case c.Exists() && (!best.Exists() || c.At > best.At):
			best = c
		}
	}
	return best
}

// ofAll returns the oldest of the volumes' copies of one kind, or none if a volume has no such copy that survives.
func ofAll(together []*model.HostVolume, kind func(*model.HostVolume) Copy, survives func(string) bool) (oldest Copy) {
	for _, v := range together {
		c := kind(v)
		if !c.Exists() || c.MachineID != "" && !survives(c.MachineID) {
			return Copy{}
		}
		if !oldest.Exists() || c.At < oldest.At {
			oldest = c
		}
	}
	return oldest
}

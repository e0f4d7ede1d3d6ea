package model

import (
	"cmp"
	"path"
	"slices"
	"time"
)

// Defaults and limits of a VolumePolicy.
const (
	DefaultMaxPause        = 2 * time.Second
	MaxMaxPause            = 5 * time.Minute
	DefaultStandbyInterval = time.Minute
	MinStandbyInterval     = 5 * time.Second
)

// Reasons for which a volume takes no new claims (HostVolume.Closed).
const (
	VolumeMoving    = "moving"
	VolumeRestoring = "restoring"
)

// VolumePolicy says how a host volume is copied. It is kept with the volume, so it also holds while no job runs. Its
// methods accept nil, which stands for the defaults.
type VolumePolicy struct {
	// Backup includes the volume in backups, or leaves it out. Without it, the volumes that Steppe made are included.
	Backup *bool `msg:",omitempty" json:",omitempty"`
	// BeforeBackup is a command that runs in a task that mounts the volume.
	BeforeBackup []string `msg:",omitempty" json:",omitempty"`
	// MaxPause is how long the volume's writers may be paused for a copy.
	MaxPause        time.Duration `msg:",omitempty" json:",omitempty"`
	Standby         bool          `msg:",omitempty" json:",omitempty"`
	StandbyInterval time.Duration `msg:",omitempty" json:",omitempty"`
	// AutoPromote fails over to the standby copy automatically, once the volume's node is lost and has had time to stop its own tasks.
	AutoPromote bool `msg:",omitempty" json:",omitempty"`
	// SetBy is the job whose volume block has these settings; "" if an operator set them.
	SetBy string `msg:",omitempty" json:",omitempty"`
}

// Equal reports whether two policies have the same settings from the same source.
func (p *VolumePolicy) Equal(o *VolumePolicy) bool {
	if p == nil || o == nil {
		return p == o
	}
	sameBackup := p.Backup == o.Backup || p.Backup != nil && o.Backup != nil && *p.Backup == *o.Backup
	sameStandby := p.Standby == o.Standby && p.StandbyInterval == o.StandbyInterval && p.AutoPromote == o.AutoPromote
	return sameBackup && sameStandby && slices.Equal(p.BeforeBackup, o.BeforeBackup) && p.MaxPause == o.MaxPause && p.SetBy == o.SetBy
}

// IsDefault reports whether the policy sets nothing.
func (p *VolumePolicy) IsDefault() bool { return p == nil || p.Equal(&VolumePolicy{SetBy: p.SetBy}) }

// Pause returns how long the volume's writers may be paused.
func (p *VolumePolicy) Pause() time.Duration {
	if p == nil {
		return DefaultMaxPause
	}
	return cmp.Or(p.MaxPause, DefaultMaxPause)
}

// StandbyEvery returns how often the standby is updated, or 0 if the volume has none.
func (p *VolumePolicy) StandbyEvery() time.Duration {
	if p == nil || !p.Standby {
		return 0
	}
	return cmp.Or(p.StandbyInterval, DefaultStandbyInterval)
}

// Policy returns the VolumePolicy that a volume block of the given job sets, or nil if it sets none.
func (r *VolumeRequest) Policy(jobID string) *VolumePolicy {
	p := &VolumePolicy{
		Backup: r.Backup, BeforeBackup: r.BeforeBackup, MaxPause: r.MaxPause,
		Standby: r.Standby, StandbyInterval: r.StandbyInterval, AutoPromote: r.AutoPromote, SetBy: jobID,
	}
	if p.IsDefault() {
		return nil
	}
	return p
}

// Managed reports whether Steppe made the volume's directory, and so can move it.
func (v *HostVolume) Managed() bool { return v.PluginID == VolumePlugin }

// BackedUp reports whether backups include the volume.
func (v *HostVolume) BackedUp() bool {
	if v.Policy != nil && v.Policy.Backup != nil {
		return *v.Policy.Backup
	}
	return v.Managed()
}

// Excluded reports whether a user has asked for no backups of the volume.
func (v *HostVolume) Excluded() bool {
	return v.Policy != nil && v.Policy.Backup != nil && !*v.Policy.Backup
}

// PathIn returns the data directory of a Steppe-created volume on a node whose volumes are in volumesDir. For a disk-image
// volume it is a subdirectory of the mount point, so that it is missing rather than empty while the image is not mounted.
func (v *HostVolume) PathIn(volumesDir string) string {
	if v.SizeMB > 0 {
		return path.Join(volumesDir, v.ID, "mount", "data")
	}
	return path.Join(volumesDir, v.ID, "data")
}

// MovedTo returns the volume's record after its data has reached another node. That node never creates the
// directory, because a database must not start empty if the data is missing.
func (v HostVolume) MovedTo(n *Node) HostVolume {
	v.NodeID, v.NodeName, v.NodePool = n.ID, n.Name, n.NodePool
	v.OnFirstUse = false
	if v.Managed() {
		v.HostPath = v.PathIn(n.Attributes[AttrVolumesDir])
	}
	return v
}

// Phases of a VolumeMove.
const (
	MoveCopying  = "copying"  // the data is copied while the job keeps running
	MoveStopping = "stopping" // no new claims, and tasks are stopped for the final round of copying
	MoveDone     = "done"
	MoveFailed   = "failed"
)

// VolumeMove describes an ongoing or finished move of a volume to another node, or a failover to its standby copy. Volumes that
// move together have the same ID. Times are Unix nanoseconds.
type VolumeMove struct {
	ID               string
	Phase            string
	NodeID, NodeName string // the destination node
	FromNodeName     string
	// Drain is set if a drain began the move, which then ends with that drain.
	Drain bool `msg:",omitempty" json:",omitempty"`
	// AsOf is set for a promotion, to the time of the standby's data. Later writes are lost. Automatic is set if no operator
	// requested the promotion.
	AsOf      int64 `msg:",omitempty" json:",omitempty"`
	Automatic bool  `msg:",omitempty" json:",omitempty"`
	// Copied and Size are the progress of the current round of copying, in bytes, summed over all volumes of the move.
	Copied, Size int64 `msg:",omitempty" json:",omitempty"`
	// Problem says what the move waits for, or why it failed.
	Problem   string `msg:",omitempty" json:",omitempty"`
	Attempts  int    `msg:",omitempty" json:",omitempty"`
	StartedAt int64
	StoppedAt int64 `msg:",omitempty" json:",omitempty"` // when the tasks were told to stop
	EndedAt   int64 `msg:",omitempty" json:",omitempty"`
}

// Active reports whether the move is under way. m may be nil.
func (m *VolumeMove) Active() bool {
	return m != nil && (m.Phase == MoveCopying || m.Phase == MoveStopping)
}

// VolumeStandby is the copy of a volume on another node.
type VolumeStandby struct {
	NodeID, NodeName string // "" while no node can host the standby
	// At is the point in time that the copy represents, in unix nanoseconds; 0 until the first pass has ended.
	At int64 `msg:",omitempty" json:",omitempty"`
	// Paused is how long the volume's writers were paused to make that copy.
	Paused time.Duration `msg:",omitempty" json:",omitempty"`
	// Problem is why the last refresh of the standby copy failed, or "" if it succeeded. Since is when the copy was first requested.
	Problem string `msg:",omitempty" json:",omitempty"`
	Since   int64
}

// VolumeCopies records the copies of a volume on other nodes. It is a separate row because it changes with every update of a
// standby, which is irrelevant to the scheduler.
type VolumeCopies struct {
	VolumeID string
	Move     *VolumeMove    `msg:",omitempty" json:",omitempty"`
	Standby  *VolumeStandby `msg:",omitempty" json:",omitempty"`
	// Leftovers are the nodes that have yet to set aside outdated data, or to remove a copy that is not needed.
	Leftovers   []string `msg:",omitempty" json:",omitempty"`
	ModifyIndex uint64
}

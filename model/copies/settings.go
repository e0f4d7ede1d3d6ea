// Package copies has the rules for the copies of host volumes on other nodes: which settings are valid, which volumes
// must stay together, and which nodes can take them.
//
// Example:
//
//	set := copies.Together(snapshot, volume)
//	if set.Obstacle == "" && set.Refusal(snapshot, node) == "" {
//		// the set can move to the node
//	}
package copies

import (
	"fmt"
	"time"

	"github.com/steppe-project/steppe/internal/optional"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/operation"
)

const (
	// AttrImages is a node attribute that is set if the node supports volumes backed by a disk image file.
	AttrImages = "steppe.storage.images"
	// MinSizeMB and MaxSizeMB bound the size of a volume that is backed by a disk image file.
	MinSizeMB = 64
	MaxSizeMB = 16 << 20
	// MaxStandbyInterval is the longest allowed interval between two updates of a standby.
	MaxStandbyInterval = 24 * time.Hour
	// maxCommandBytes limits the length of the before_backup command, because it is stored with the volume.
	maxCommandBytes = 4096
)

// Change lists the settings of a volume that an operator changes. Nil fields keep their value.
type Change struct {
	Backup          *bool          `json:",omitempty"`
	BeforeBackup    *[]string      `json:",omitempty"`
	MaxPause        *time.Duration `json:",omitempty"`
	Standby         *bool          `json:",omitempty"`
	StandbyInterval *time.Duration `json:",omitempty"`
	AutoPromote     *bool          `json:",omitempty"`
	SizeMB          *int           `json:",omitempty"`
}

// ChangesPolicy reports whether the change affects any setting other than the volume's size.
func (c Change) ChangesPolicy() bool {
	c.SizeMB = nil
	return c != Change{}
}

// Apply returns a policy with the change made, or nil if only defaults remain.
func (c Change) Apply(before *model.VolumePolicy) *model.VolumePolicy {
	p := new(model.VolumePolicy)
	if before != nil {
		*p = *before
	}
	p.SetBy = ""
	if c.Backup != nil {
		p.Backup = c.Backup
	}
	if c.Standby != nil && !*c.Standby {
		p.StandbyInterval = 0
		p.AutoPromote = false
	}
	optional.Assign(&p.BeforeBackup, c.BeforeBackup)
	optional.Assign(&p.MaxPause, c.MaxPause)
	optional.Assign(&p.Standby, c.Standby)
	optional.Assign(&p.StandbyInterval, c.StandbyInterval)
	optional.Assign(&p.AutoPromote, c.AutoPromote)
	if p.IsDefault() {
		return nil
	}
	return p
}

// Problem is a validation error in one setting, which is named as in a volume block.
type Problem struct{ Setting, Fault, Hint string }

// Check validates a policy, which may be nil, and an image size, which may be 0.
func Check(p *model.VolumePolicy, sizeMB int) (out []Problem) {
	if sizeMB != 0 && (sizeMB < MinSizeMB || sizeMB > MaxSizeMB) {
		out = append(out, Problem{"size", fmt.Sprintf("must be between %d MB and %d TB", MinSizeMB, MaxSizeMB>>20), "write it in MB, such as 10240"})
	}
	if p == nil {
		return out
	}
	if p.MaxPause != 0 && (p.MaxPause < 100*time.Millisecond || p.MaxPause > model.MaxMaxPause) {
		out = append(out, Problem{"max_pause", fmt.Sprintf("must be between 100ms and %v", model.MaxMaxPause), `such as "5s"`})
	}
	if every := p.StandbyInterval; every != 0 && (every < model.MinStandbyInterval || every > MaxStandbyInterval) {
		out = append(out, Problem{"standby_interval", fmt.Sprintf("must be between %v and 24h", model.MinStandbyInterval), `such as "30s"`})
	}
	if !p.Standby && p.StandbyInterval != 0 {
		out = append(out, Problem{"standby_interval", "has no effect without a standby", "turn standby on"})
	}
	if !p.Standby && p.AutoPromote {
		out = append(out, Problem{"auto_promote", "has no effect without a standby", "turn standby on"})
	}
	size := 0
	for _, word := range p.BeforeBackup {
		size += len(word) + 1
	}
	switch {
	case size > maxCommandBytes:
		out = append(out, Problem{"before_backup", fmt.Sprintf("has more than %d bytes", maxCommandBytes), "put the command into a script of the image"})
	case size > 0 && p.BeforeBackup[0] == "":
		out = append(out, Problem{"before_backup", "names no program", `such as ["redis-cli", "SAVE"]`})
	}
	return out
}

// Promotion describes the effect of failing over some volumes to their standby copies on another node. Times are Unix nanoseconds.
type Promotion struct {
	// Volumes are the names of the volumes, and Jobs the IDs of the jobs that use them.
	Volumes, Jobs []string
	// FromNodeName is the node that has the volumes. NodeID and NodeName identify the node that has their standbys.
	FromNodeName, NodeID, NodeName string
	// Lossless is set if the old node is reachable. The promotion is then an ordinary move, and loses no data.
	Lossless bool
	// Forced is set if the old node is reachable, but its data is discarded. The promotion is then a move that copies nothing.
	Forced bool `json:",omitempty"`
	// At is the time of the oldest standby's data, and Until is when the old node was declared lost.
	At, Until int64
	// Fenced is set if the old node stops these jobs by itself when it loses contact with the servers.
	Fenced bool
	// Wait says why the failover to the standby copies is not possible yet. It is "" if it is possible.
	Wait string `json:",omitempty"`
	// Warning says why the jobs may not start on the new node.
	Warning string `json:",omitempty"`
	// Operation follows the promotion until the volumes' apps can work again. A dry run has none.
	Operation *operation.Operation `json:",omitempty"`
}

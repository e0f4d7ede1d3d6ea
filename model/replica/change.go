package replica

import (
	"slices"
	"strconv"
)

// SlotPrefix begins every Pair.Slot.
const SlotPrefix = "steppe_replica_"

// The methods of this file return the record's next version.

// WithReplica makes a new, empty volume the replica.
func (p Pair) WithReplica(volumeID string) *Pair {
	next := p.WithoutReplica(false)
	next.Replica, next.Slot = Member{VolumeID: volumeID}, p.newSlot()
	return next
}

// WithoutReplica retires the replica, if there is one.
func (p Pair) WithoutReplica(keep bool) *Pair {
	if p.Replica.VolumeID != "" {
		p.Retired = append(slices.Clip(p.Retired), Retired{VolumeID: p.Replica.VolumeID, Keep: keep})
	}
	p.Replica, p.Slot = Member{}, ""
	return p.alone()
}

// Promoted exchanges the members. The former primary is the replica only in name, until it is known that it can follow.
func (p Pair) Promoted(t Takeover) *Pair {
	p.Primary, p.Replica, p.Slot = p.Replica, p.Primary, p.newSlot()
	p.Promoting, p.Takeover, p.Problem = true, &t, ""
	return p.alone()
}

func (p Pair) alone() *Pair {
	p.Mode, p.Switching = Alone, false
	return &p
}

func (p *Pair) newSlot() string { return SlotPrefix + strconv.FormatUint(p.ModifyIndex, 10) }

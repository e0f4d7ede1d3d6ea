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
		p.Retired = append(slices.Clip(p.Retired), Retired{VolumeID: p.Replica.VolumeID, Keep: keep, Data: p.Replica.Data})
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

// FallenBackTo gives the primary up for one of the Fallbacks.
func (p Pair) FallenBackTo(chosen Member, t Takeover) *Pair {
	next := p.WithoutReplica(true)
	next.Retired = slices.DeleteFunc(slices.Clone(next.Retired), func(r Retired) bool { return r.VolumeID == chosen.VolumeID })
	next.Replica, next.Primary.Data = chosen, ""
	return next.Promoted(t).WithoutReplica(true)
}

// WithoutFallbacks lets go of the former members' copies.
func (p Pair) WithoutFallbacks() *Pair {
	p.Retired = slices.Clone(p.Retired)
	for i := range p.Retired {
		p.Retired[i].Data = ""
	}
	return &p
}

func (p Pair) alone() *Pair {
	p.Mode, p.Switching = Alone, false
	return &p
}

func (p *Pair) newSlot() string { return SlotPrefix + strconv.FormatUint(p.ModifyIndex, 10) }

package consensus

import (
	"github.com/steppe-project/steppe/agent/consensus/diskspace"
	"github.com/steppe-project/steppe/fsm"
)

// Space returns the status of the log's disk. A log in memory always has ample space.
func (h *Host) Space() diskspace.Status {
	if h.store.space == nil {
		return diskspace.Status{}
	}
	return h.store.space.Status()
}

// refuse returns an error if the disk is too full for cmds. Only the leader's disk counts: a full follower blocks
// nothing as long as a majority has space.
func (h *Host) refuse(cmds []fsm.Command) error {
	level := h.Space().Level
	if level == diskspace.Ample || !h.Leadership().Self {
		return nil
	}
	for i := range cmds {
		if use := cmds[i].Kind.DiskUse(); use == fsm.Adds || use == fsm.Tracks && level == diskspace.Scarce {
			return h.store.space.Refuse()
		}
	}
	return nil
}

// ReleasedReserve returns the log's directory and how many bytes of its disk reserve have been released.
func (h *Host) ReleasedReserve() (dir string, bytes uint64) {
	st := h.Space()
	return h.cfg.Dir, uint64(max(0, st.ReserveBytes-st.HeldBytes))
}

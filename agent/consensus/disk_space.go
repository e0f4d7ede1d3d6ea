package consensus

import (
	"github.com/steppe-project/steppe/agent/consensus/diskspace"
	"github.com/steppe-project/steppe/fsm"
)

// bringsWork lists the commands with which users add work or data. They are rejected while the disk is nearly
// full. Commands that track or stop existing work are still accepted.
var bringsWork = map[fsm.Kind]bool{
	fsm.KindPutVariable: true, fsm.KindPutVolume: true, fsm.KindPutCSIVolume: true, fsm.KindPutNetworkPolicy: true, fsm.KindWriteObjects: true,
	fsm.KindRegisterJob: true, fsm.KindScaleJob: true, fsm.KindUpsertNodePool: true, fsm.KindUpsertNamespace: true, fsm.KindUpsertQuota: true,
	fsm.KindUndelete: true,
}

// removes lists the commands that are accepted even when disk space is scarce, for as long as writes succeed.
var removes = map[fsm.Kind]bool{
	fsm.KindDeleteACL: true, fsm.KindEnableACL: true, // an operator needs a token to free space
	fsm.KindDeregisterJob: true, fsm.KindDeregisterNodes: true, fsm.KindDeleteEvals: true, fsm.KindCollect: true, fsm.KindDeleteRegistration: true,
	fsm.KindWithdrawJoinToken: true, fsm.KindRevokeAgent: true, fsm.KindDeleteVariable: true, fsm.KindDeleteVolume: true, fsm.KindDeleteCSIVolume: true,
	fsm.KindDeleteNodePool: true, fsm.KindDeleteNamespace: true, fsm.KindDeleteQuota: true, fsm.KindDeleteSigningKey: true, fsm.KindAutopilotConfig: true,
	fsm.KindDeleteNetworkPolicy: true, fsm.KindDeleteObjects: true, fsm.KindEraseTrash: true, fsm.KindRemoveImage: true,
	fsm.KindRenewLock: true, fsm.KindReleaseLock: true, fsm.KindExpireLock: true, // a holder keeps its lock
	// the alert about this disk must go out
	fsm.KindUpdateAlerts: true, fsm.KindAlertDelivery: true, fsm.KindDeleteReceiver: true, fsm.KindDeleteSilences: true,
}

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
		if kind := cmds[i].Kind; bringsWork[kind] || level == diskspace.Scarce && !removes[kind] {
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

package autopilot

import (
	"context"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/consensus/diskspace"
)

// handOverPause is the delay before a failed leadership transfer is retried. Retries must be rare, because the leader accepts
// no writes during an attempt.
const handOverPause = 30 * time.Second

// leaveFullDisk transfers the leadership to a voter with free disk space when this server's disk is full. A full
// server is never chosen, so the leadership stays where it is when all are full.
func (a *Autopilot) leaveFullDisk(ctx context.Context) {
	if a.host.Space().Level == diskspace.Ample || time.Since(a.handOverFailed) < handOverPause {
		return
	}
	for _, s := range successors(a.Health(), a.cfg.ID) {
		if !a.hasDiskSpace(ctx, s) {
			continue
		}
		a.cfg.Logger.Warn("the disk of the data directory is full: handing the leadership to a server with room", "to", s.Name)
		if err := a.host.TransferLeadership(ctx, s.ID); err != nil && ctx.Err() == nil {
			a.handOverFailed = time.Now()
			a.cfg.Logger.Warn("cannot hand the leadership over", "to", s.Name, "error", err)
		}
		return
	}
}

// successors returns the healthy voters other than self. It leaves out voters that an upgrade migration is about to demote,
// since they would hand the leadership back.
func successors(h Health, self string) []ServerHealth {
	var outgoing []string
	if u := h.Upgrade; u != nil && (u.Status == UpgradeTransferring || u.Status == UpgradeDemoting) {
		outgoing = u.OtherVoters
	}
	return slices.DeleteFunc(h.Servers, func(s ServerHealth) bool {
		return s.ID == self || !s.Voter || !s.Healthy || slices.Contains(outgoing, s.ID)
	})
}

// hasDiskSpace asks a server for fresh stats. Cached ones will not do, because disks that hold the same log tend
// to fill up at the same time.
func (a *Autopilot) hasDiskSpace(ctx context.Context, s ServerHealth) bool {
	ctx, cancel := context.WithTimeout(ctx, statsTimeout)
	defer cancel()
	st, err := a.cfg.Stats(ctx, KnownServer{ID: s.ID, Name: s.Name, Addr: s.Addr})
	return err == nil && st.Disk == ""
}

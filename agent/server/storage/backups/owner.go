package backups

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/model/backup"
)

// ownerPatience is for how long a new leader lets other work wait for the name of the destination's owner.
const ownerPatience = 5 * time.Second

// ownerTask asks once in each term who owns the destination, so that a cluster that was off learns at once that it was replaced.
func (h *Handlers) ownerTask() loop.Task {
	h.unsureUntil.Store(new(time.Now().Add(ownerPatience)))
	run := func(ctx context.Context) error {
		err := h.checkOwner(ctx)
		if err == nil {
			h.unsureUntil.Store(nil)
		}
		return err
	}
	return loop.Task{Run: run, Failure: "cannot check whether another cluster has taken the address of backups over"}
}

// Unsure reports whether the leader is about to learn whether another cluster has replaced this one.
func (h *Handlers) Unsure() bool {
	until := h.unsureUntil.Load()
	return until != nil && time.Now().Before(*until)
}

func (h *Handlers) checkOwner(ctx context.Context) error {
	snap := h.cfg.Store.Snapshot()
	c := snap.BackupConfig()
	if c == nil || c.Settings.Disabled || snap.SchedulerConfig().RestoreHold {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	s, err := h.open(ctx, c)
	if err != nil {
		return err
	}
	owner, err := s.Owner(ctx)
	if err != nil || owner.ClusterID == "" || owner.ClusterID == h.clusterID() {
		return err
	}
	fault := &displacedError{at: s.at, owner: owner}
	h.cfg.Logger.Warn(fault.Error())
	_, err = h.update(ctx, c, func(next *backup.Config) {
		now := h.cfg.Now()
		conclude(&next.Saving, next.Saving, now, now, 0, fault)
		h.noteOwner(next, fault)
	})
	return err
}

// noteOwner records what the outcome of a run says about the destination's owner. A cluster leaves its floating address to one
// that has the same address and has taken over since this one was released, and goes on doing so while the destination is unreachable.
func (h *Handlers) noteOwner(c *backup.Config, fault error) {
	var displaced *displacedError
	c.Displaced = errors.As(fault, &displaced)
	switch released := cmp.Or(c.Recovery, &backup.Recovery{}).ReleasedAt; {
	case fault == nil:
		c.Yielded = ""
	case c.Displaced && displaced.owner.Since > released:
		c.Yielded = displaced.owner.Floating
	}
}

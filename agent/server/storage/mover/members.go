package mover

import (
	"context"
	"time"

	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/verdict"
)

// beginStop has the users of the volumes stopped, and returns the index of that write. A member of a group that replicates itself
// runs on for as long as the others have no majority without it.
func (a *attempt) beginStop(ctx context.Context) (index uint64, err error) {
	for said := ""; ; {
		index, why, err := a.stopIfSpare(ctx)
		if why == "" || err != nil {
			return index, err
		}
		if why != said {
			said = why
			if _, err := a.propose(ctx, &fsm.AdvanceMove{ID: a.move.ID, Phase: model.MoveCopying, Problem: "waits, because " + why}); err != nil {
				return 0, err
			}
		}
		if !wake.Sleep(ctx, batchPause) {
			return 0, ctx.Err()
		}
	}
}

func (a *attempt) stopIfSpare(ctx context.Context) (index uint64, why string, err error) {
	a.stopping.Lock() // two moves must not each count on the other's member
	defer a.stopping.Unlock()
	snap := a.cfg.Store.Snapshot()
	for _, user := range claimants(snap, a.volumes) {
		if f := verdict.Indispensable(snap, user, time.Now()); f.Code != "" && user.Suspended == "" {
			return 0, f.Cause, nil
		}
	}
	index, err = a.propose(ctx, &fsm.AdvanceMove{ID: a.move.ID, Phase: model.MoveStopping})
	return index, "", err
}

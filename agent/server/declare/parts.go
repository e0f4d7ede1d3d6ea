package declare

// This file commits a change in several log entries if one cannot take it.

import (
	"context"
	"slices"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/model/kinds"
)

const (
	// partBytes keeps an entry short enough not to hold up heartbeats and other writes.
	partBytes = 2 << 20
	// maxChangeBytes bounds what each server has in memory for a change.
	maxChangeBytes = 256 << 20
)

// propose commits a change, whose encoded form is given too.
func (h *Handlers) propose(ctx context.Context, requestID string, body *fsm.Declare, encoded []byte) (fsm.Outcome, error) {
	if len(encoded) <= partBytes {
		return h.writer.Propose(ctx, requestID, body)
	}
	unlock, err := h.staging.Acquire(ctx, "")
	if err != nil {
		return fsm.Outcome{}, err
	}
	defer unlock()
	commit := &fsm.CommitParts{Change: proposal.RandomID()}
	for data := range slices.Chunk(encoded, partBytes) {
		if _, err := h.writer.Propose(ctx, "", &fsm.StagePart{Part: kinds.Part{Change: commit.Change, Number: commit.Parts, Data: data}}); err != nil {
			return fsm.Outcome{}, err
		}
		commit.Parts++
	}
	return h.writer.Propose(ctx, requestID, commit)
}

// LeaderTask drops what a refused change or a lost leader has left staged.
func (h *Handlers) LeaderTask() loop.Task {
	run := func(ctx context.Context) error {
		unlock, err := h.staging.Acquire(ctx, "")
		if err != nil {
			return err
		}
		defer unlock()
		if h.cfg.Store.Snapshot().Count(state.TableParts) > 0 {
			_, err = h.writer.Propose(ctx, "", &fsm.DropParts{})
		}
		return err
	}
	return loop.Task{Run: run, Tables: []state.Table{state.TableParts}, Failure: "cannot drop the parts of a change that was not committed"}
}

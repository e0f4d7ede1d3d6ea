package proposal

import (
	"context"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
)

// Writer proposes the commands of request handlers.
type Writer struct {
	Store    *state.Store
	Proposer loop.Proposer
}

// Propose checks a command with fsm.CheckLevel and CheckRoom, commits it, and returns its outcome. A refusal by the state
// machine is returned as the error. Commands with the same requestID are applied only once; it may be empty.
// The commands in before are applied first, in the same log entry; the first refusal is returned.
func (w Writer) Propose(ctx context.Context, requestID string, body fsm.Body, before ...fsm.Body) (fsm.Outcome, error) {
	retry := requestID != "" && w.Store.Snapshot().Request(requestID) != nil
	if !writesVolume(body) && !retry { // a volume exists already, so it is recorded even over the limit
		release, err := w.HoldRoom(ctx, body)
		if err != nil {
			return fsm.Outcome{}, err
		}
		defer release()
	}
	var cmds []fsm.Command
	for _, b := range append(before, body) {
		if err := fsm.CheckLevel(w.Store.Snapshot(), b); err != nil {
			return fsm.Outcome{}, err
		}
		cmd, err := fsm.NewCommand(b)
		if err != nil {
			return fsm.Outcome{}, err
		}
		cmds = append(cmds, cmd)
	}
	last := len(cmds) - 1
	cmds[last].RequestID = requestID
	outcomes, err := w.Proposer.Propose(ctx, cmds...)
	if err != nil {
		return fsm.Outcome{}, err
	}
	for _, out := range outcomes {
		if out.Err != nil {
			return out, out.Err
		}
	}
	return outcomes[last], nil
}

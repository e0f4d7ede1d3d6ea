package restores

import (
	"cmp"
	"context"
	"fmt"

	"github.com/steppe-project/steppe/agent/server/operations"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/backup"
	"github.com/steppe-project/steppe/model/operation"
)

// Cancelled is the problem of a restore that somebody has cancelled.
const Cancelled = "it was canceled. Nothing was replaced"

// restoreOf returns a volume's part of a change, or nil.
func restoreOf(snap *state.Snapshot, c *Change, v Volume) *backup.Restore {
	if row := snap.BackupVolume(v.ID); row != nil && row.Restore != nil && row.Restore.ID == c.ID {
		return row.Restore
	}
	return nil
}

func awaitRestore(ctx context.Context, run *operations.Run, c *Change) error {
	snap := run.Snapshot()
	var done []string
	var waiting, skipped error
	for i, v := range c.Volumes {
		switch r := restoreOf(snap, c, v); {
		case r == nil:
			return fmt.Errorf("volume %s was deleted, or another restore has taken this one's place", v.Name)
		case r.Phase == backup.Failed && r.Problem == Cancelled:
			return operations.Cancellation(r.Problem)
		case r.Phase == backup.Failed || r.Phase == backup.Missing:
			return fmt.Errorf("volume %s was not restored: %s", v.Name, r.Problem)
		case r.Pending():
			waiting = operations.Wait("volume %s: %s", v.Name, cmp.Or(r.Problem, "its node fetches the backup"))
		case r.Phase == backup.Skipped:
			c.Volumes[i].At = 0
			skipped = operations.Cancellation("volume " + v.Name + " was opened without its backup")
		case r.SetAside != "":
			done = append(done, fmt.Sprintf("Restored volume %s. Its earlier data is in %s on node %s.", v.Name, r.SetAside, snap.BackupVolume(v.ID).NodeName))
		default:
			done = append(done, fmt.Sprintf("Restored volume %s.", v.Name))
		}
	}
	if waiting != nil {
		return waiting
	}
	if err := report(ctx, run, snap, c, done); err != nil {
		return err
	}
	return skipped
}

// cancelRestore ends one restore in place. The restorer then ends those that were begun with it.
func (s *Starter) cancelRestore(ctx context.Context, op *operation.Operation) error {
	var c Change
	if err := operations.DataOf(op, &c); err != nil {
		return err
	}
	snap := s.writer.Store.Snapshot()
	refusal := model.Errorf(model.CodeConflict, "it is too late to cancel %s, because the data is replaced", op.Name())
	for _, v := range c.Volumes {
		switch live := snap.Volume(v.ID); {
		case live == nil || !restoreOf(snap, &c, v).Pending():
		case live.Closed == model.VolumeRestoring:
			refusal = model.Errorf(model.CodeConflict, "volume %q is closed until it has its data, so the restore goes on. To give it up and open it with "+
				"what node %s has, which may be nothing, run steppe volume restore %s", v.Name, live.NodeName, hint.InNamespace(v.Namespace, "-skip "+v.Name))
		default:
			end := &fsm.AdvanceRestore{Volume: fsm.EpochOf(live), RestoreID: c.ID, Phase: backup.Failed, Problem: Cancelled, BeforeSwap: true}
			_, err := s.writer.Propose(ctx, "", end)
			return err
		}
	}
	return refusal
}

func awaitPromotion(ctx context.Context, run *operations.Run, c *Change) error {
	snap := run.Snapshot()
	var done []string
	for _, v := range c.Volumes {
		live := snap.Volume(v.ID)
		switch move := snap.VolumeCopies(v.ID).Move; {
		case live == nil:
			return fmt.Errorf("volume %s was deleted", v.Name)
		case c.ID == "":
		case move == nil || move.ID != c.ID:
			return fmt.Errorf("another move has taken over: volume %s is on node %s", v.Name, live.NodeName)
		case move.Active():
			return operations.Wait("volume %s: %s", v.Name, cmp.Or(move.Problem, "it moves to node "+move.NodeName))
		case move.Phase == model.MoveFailed:
			return fmt.Errorf("volume %s stays on node %s: %s", v.Name, live.NodeName, move.Problem)
		}
		done = append(done, fmt.Sprintf("Volume %s is on node %s", v.Name, live.NodeName))
	}
	return report(ctx, run, snap, c, done)
}

func (s *Starter) cancelMove(ctx context.Context, op *operation.Operation) error {
	var c Change
	if err := operations.DataOf(op, &c); err != nil {
		return err
	}
	if c.ID == "" {
		return model.Errorf(model.CodeConflict, "it is too late to cancel %s, because the standby has taken over", op.Name())
	}
	_, err := s.writer.Propose(ctx, "", &fsm.AdvanceMove{ID: c.ID, Phase: model.MoveFailed, Problem: "an operator cancelled it"})
	return err
}

// Watching returns the operation that follows a move, or nil.
func Watching(snap *state.Snapshot, namespace, moveID string) *operation.Operation {
	return seq.Find(snap.OperationsIn(namespace), func(op *operation.Operation) bool {
		var c Change
		movesVolumes := op.Kind == Move || op.Kind == Promotion
		return op.Status.Active() && movesVolumes && operations.DataOf(op, &c) == nil && c.ID == moveID
	})
}

package timerestore

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/apps/settings"
	"github.com/steppe-project/steppe/agent/server/operations"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/backup"
	"github.com/steppe-project/steppe/model/operation"
	"github.com/steppe-project/steppe/model/verdict"
)

const kindRestore = "db restore -at"

// progress is the data of an operation.
type progress struct {
	// Name is the new database, and From the one whose data of the time At it gets.
	Name, From string
	At         int64
	VolumeID   string
	Trial      bool
}

// clone describes the new database as it is in the end.
func (p *progress) clone(operationID string) settings.Clone {
	return settings.Clone{Name: p.Name, Mark: operationID, Sealed: p.Trial, Small: p.Trial}
}

func (p *progress) instant() string {
	return time.Unix(0, p.At).UTC().Format("2006-01-02 15:04:05.999 UTC")
}

// onCopy returns a step that fails once the restored data is gone. It would otherwise wait for hours, or go on with the new and
// empty volume that the job then gets.
func onCopy(do func(context.Context, *operations.Run, *progress) error) func(context.Context, *operations.Run) error {
	return operations.Decoded(func(ctx context.Context, run *operations.Run, p *progress) error {
		snap := run.Snapshot()
		if v := snap.Volume(p.VolumeID); v == nil || snap.Node(v.NodeID) == nil {
			return errors.New("the new volume was deleted, or its node was removed: try again")
		}
		return do(ctx, run, p)
	})
}

func leftCopy(snap *state.Snapshot, op *operation.Operation, p *progress) []string {
	switch {
	case settings.IsClone(snap.Job(op.Namespace, p.Name), op.ID):
		return []string{"the unfinished copy stays. To be rid of it: steppe db delete " + hint.InNamespace(op.Namespace, p.Name)}
	case snap.Volume(p.VolumeID) != nil:
		return []string{"the unfinished copy stays. To be rid of it: steppe volume delete " + hint.InNamespace(op.Namespace, p.VolumeID)}
	}
	return nil
}

// copySteps make the new database. A server may replay a day's log before it lets anybody in.
func (h *Handlers) copySteps() []operations.Step {
	return []operations.Step{
		{Name: "fetch", Run: operations.Decoded(awaitData)},
		{Name: "create", Run: onCopy(h.create), Limit: 10 * time.Minute},
		{Name: "recover", Run: onCopy(h.awaitServer), Limit: 12 * time.Hour},
	}
}

func (h *Handlers) restoreKind() operations.Kind {
	report := func(ctx context.Context, run *operations.Run, p *progress) error {
		return run.Say(ctx, "%s has the data of %s as of %s. To look at it: steppe db shell %s",
			p.Name, p.From, p.instant(), hint.InNamespace(run.Namespace, p.Name))
	}
	return operations.Kind{
		Name: kindRestore, StartsTasks: true, Needs: msg.DatabaseRestoreAt.Needs,
		Undo: operations.Decoded(h.erase), Leftovers: operations.LeftoversOf(leftCopy), Goal: copyServes,
		Steps: append(h.copySteps(),
			operations.Step{Name: "unsubscribe", Run: onCopy(h.unsubscribe), Limit: 10 * time.Minute},
			operations.Step{Name: "open", Run: onCopy(h.open), Limit: 10 * time.Minute},
			operations.Step{Name: "report", Run: operations.Decoded(report), Final: true},
		),
	}
}

func copyServes(run *operations.Run) (verdict.Goal, error) {
	var p progress
	err := run.Data(&p)
	return run.Starts(p.Name), err
}

// awaitData fails at the first problem, although the restorer would try again, because nothing waits for the new volume.
func awaitData(ctx context.Context, run *operations.Run, p *progress) error {
	row := run.Snapshot().BackupVolume(p.VolumeID)
	switch {
	case row == nil || row.Restore == nil:
		return errors.New("the new volume was deleted")
	case row.Restore.Phase == backup.Restored:
		return run.Say(ctx, "Node %s has the backup, and the log up to %s.", row.NodeName, p.instant())
	case row.Restore.Problem != "" || !row.Restore.Pending():
		return fmt.Errorf("no database was made, because %s", row.Restore.Problem)
	}
	return operations.Wait("node %s fetches the backup and the log", row.NodeName)
}

func (h *Handlers) create(ctx context.Context, run *operations.Run, p *progress) error {
	c := p.clone(run.ID)
	c.Sealed = true
	return h.write(ctx, run, p, c)
}

func (h *Handlers) write(ctx context.Context, run *operations.Run, p *progress, c settings.Clone) error {
	like := run.Snapshot().Job(run.Namespace, p.From)
	if !apps.IsPostgres(like) {
		return fmt.Errorf("no database was made, because %s was deleted meanwhile", p.From)
	}
	return h.cfg.Databases.Clone(ctx, run, like, c)
}

func (h *Handlers) awaitServer(ctx context.Context, run *operations.Run, p *progress) error {
	const placeLimit = 10 * time.Minute
	snap, placed := run.Snapshot(), false
	for a := range snap.AllocsByJob(run.Namespace, p.Name) {
		placed = true
		for _, task := range a.TaskStates {
			if task.Failed {
				return fmt.Errorf("the server does not start with the restored data: see steppe logs %s", hint.InNamespace(run.Namespace, p.Name))
			}
		}
	}
	switch {
	case !settings.IsClone(snap.Job(run.Namespace, p.Name), run.ID):
		return fmt.Errorf("%s was deleted", p.Name)
	case !placed && time.Since(run.Began) > placeLimit:
		return errors.New("the node that has the restored data has no room for another server")
	}
	return h.cfg.Databases.AwaitLogin(ctx, run, p.Name)
}

// erase removes what the operation has made, and nothing else of that name.
func (h *Handlers) erase(ctx context.Context, run *operations.Run, p *progress) error {
	snap, options := run.Snapshot(), msg.WriteOptions{Namespace: run.Namespace}
	if settings.IsClone(snap.Job(run.Namespace, p.Name), run.ID) {
		if err := h.cfg.Databases.EraseDatabase(ctx, run, p.Name); err != nil {
			return err
		}
	}
	v := snap.Volume(p.VolumeID)
	if v == nil {
		return nil
	}
	for a := range snap.Claimants(v) {
		if a.JobID == p.Name && a.ClientStatus != model.ClientUnknown {
			return operations.Wait("waiting for %s to stop", a.Name)
		}
	}
	_, err := msg.VolumeDelete.Call(ctx, h.cfg.Caller, &msg.VolumeDeleteRequest{WriteOptions: options, ID: v.ID, Force: true, Forever: true})
	if err != nil { // its node may still be fetching
		return operations.Wait("deleting volume %s: %v", v.Name, err)
	}
	return nil
}

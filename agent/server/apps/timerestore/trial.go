package timerestore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/nodes/remoteexec"
	"github.com/steppe-project/steppe/agent/server/operations"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/postgres"
	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/backup"
	"github.com/steppe-project/steppe/model/operation"
)

const (
	kindTrial = "db verify"
	// trialRetry is how soon a trial that has failed is repeated.
	trialRetry = 24 * time.Hour
	// shipPatience is how long a user waits for the newest commits to be shipped before a trial.
	shipPatience = 15 * time.Second
)

// checkScript reads all tables and indexes. Before version 14 there is no pg_amcheck, and a dump reads at least the tables.
// The findings stay in the container, because they may quote rows.
const checkScript = `if command -v pg_amcheck >/dev/null; then
  exec pg_amcheck --all --install-missing --no-password >/dev/null
fi
exec pg_dumpall --no-password >/dev/null`

func (h *Handlers) trialKind() operations.Kind {
	undo := func(ctx context.Context, run *operations.Run, p *progress) error {
		if !run.Cancelled {
			if err := h.cfg.Backups.RecordCheck(ctx, run.Namespace, p.From, errors.New(run.Failure)); err != nil {
				return operations.Wait("%v", err)
			}
		}
		return h.erase(ctx, run, p)
	}
	return operations.Kind{
		Name: kindTrial, StartsTasks: true, Needs: msg.DatabaseVerify.Needs, Undo: operations.Decoded(undo), Leftovers: operations.LeftoversOf(leftCopy),
		NoGoal: "it erases what it has started",
		Steps: append(h.copySteps(),
			operations.Step{Name: "check", Run: onCopy(h.check), Limit: 12 * time.Hour},
			operations.Step{Name: "erase", Run: operations.Decoded(h.erase), Final: true},
		),
	}
}

func (h *Handlers) verify(ctx context.Context, r *msg.NameRequest) (*msg.OperationResponse, error) {
	job, err := h.database(ctx, r.RequestNamespace(), r.Name)
	if err != nil {
		return nil, err
	}
	if first := operations.StartedBy(h.cfg.Store.Snapshot(), r.RequestID); first != nil {
		return &msg.OperationResponse{Operation: first}, nil
	}
	// The newest commits may be those that loaded a dump. If they cannot be shipped, the trial says how far the log reaches.
	shipping, cancel := context.WithTimeout(ctx, shipPatience)
	defer cancel()
	_ = h.cfg.Backups.ShipLog(shipping, job.Namespace, job.ID)
	op, err := h.startTrial(ctx, job, r.RequestID)
	return &msg.OperationResponse{Operation: op}, err
}

// startTrial restores the newest backup, with its log to the end.
func (h *Handlers) startTrial(ctx context.Context, job *model.Job, requestID string) (*operation.Operation, error) {
	snap := h.cfg.Store.Snapshot()
	windows := snap.RestoreWindows(job.Namespace, job.ID)
	if len(windows) == 0 {
		return nil, model.Errorf(model.CodeConflict, "%s has no backup with a log yet: see steppe db list", job.ID)
	}
	if !coversPresentData(snap, job) && !snap.SchedulerConfig().RestoreHold { // no backup begins on hold, and the start says so
		return nil, model.Errorf(model.CodeConflict, "the present data of %s has no backup yet, which begins by itself: see steppe db list", job.ID)
	}
	p := &progress{Name: fmt.Sprintf("%.50s-trial-%.4s", job.ID, proposal.RandomID()), At: windows[len(windows)-1].To, Trial: true}
	plan, err := h.start(ctx, job, p, operations.Request{RequestID: requestID, Holds: []string{"trial " + job.ID}})
	if err != nil {
		return nil, err
	}
	return plan.Operation, nil
}

// coversPresentData reports whether a database's newest window is of the data that it has now. After a restore, the log of the
// replaced data stays open until the next shipment.
func coversPresentData(snap *state.Snapshot, job *model.Job) bool {
	windows, l := snap.RestoreWindows(job.Namespace, job.ID), snap.OpenLog(job.Namespace, job.ID)
	if len(windows) == 0 || l != nil && !snap.HasBase(l) {
		return false
	}
	return !slices.ContainsFunc(snap.BackupsOfDatabase(job.Namespace, job.ID), func(v *backup.Volume) bool {
		return v.Restore != nil && v.Restore.Phase == backup.Restored && v.Restore.Ended > windows[len(windows)-1].To
	})
}

func (h *Handlers) check(ctx context.Context, run *operations.Run, p *progress) error {
	a, err := h.readyServer(ctx, run, p)
	if err != nil {
		return err
	}
	run.Progress("checking all tables and indexes")
	_, err = h.run(ctx, a, postgres.Login()+checkScript)
	if errors.As(err, new(*remoteexec.ExitError)) {
		return fmt.Errorf("the data of %s as of %s is damaged, or could not be checked (%v). To look into it, restore that time with steppe db restore -at",
			p.From, p.instant(), err)
	} else if err != nil {
		return err
	}
	if err := h.cfg.Backups.RecordCheck(ctx, run.Namespace, p.From, nil); err != nil {
		return operations.Wait("%v", err)
	}
	return run.Say(ctx, "The backup of %s starts, reaches %s, and has no damage.", p.From, p.instant())
}

// LeaderTask returns the task that starts the trials, one at a time, as often as backups are verified.
func (h *Handlers) LeaderTask() loop.Task {
	var next time.Time
	// started keeps a trial that somebody has cancelled from beginning again at once.
	started := map[model.NamespacedID]time.Time{}
	run := func(ctx context.Context) error {
		snap := h.cfg.Store.Snapshot()
		next = time.Time{}
		c := snap.BackupConfig()
		busy := seq.Any(snap.ActiveOperations(), func(o *operation.Operation) bool { return o.Kind == kindTrial })
		if c == nil || c.Settings.VerifyEvery == 0 || busy || snap.SchedulerConfig().RestoreHold {
			return nil
		}
		for l := range seq.Filter(snap.BackupLogs(), func(l *backup.Log) bool { return l.Source != nil }) {
			next = time.Now().Add(time.Minute)
			id, job := model.NamespacedID{Namespace: l.Namespace, ID: l.Name}, snap.Job(l.Namespace, l.Name)
			pause := min(c.Settings.VerifyEvery, trialRetry)
			if apps.IsPostgres(job) && h.cfg.Now().After(dueAt(l, c.Settings.VerifyEvery)) && time.Since(started[id]) > pause && coversPresentData(snap, job) {
				return h.startDue(ctx, job, func() { started[id] = time.Now() })
			}
		}
		return nil
	}
	return loop.Task{
		Run: run, Tables: []state.Table{state.TableBackupLogs, state.TableOperations}, Due: func() time.Time { return next },
		Failure: "cannot start the trial restore of a database",
	}
}

func dueAt(l *backup.Log, every time.Duration) time.Time {
	if l.Check.Problem != "" {
		every = min(every, trialRetry)
	}
	return time.Unix(0, cmp.Or(l.Check.At, l.Began)).Add(every)
}

// startDue starts a trial, or records why that is not possible.
func (h *Handlers) startDue(ctx context.Context, job *model.Job, settled func()) error {
	ctx = rpc.AsLeader(ctx, "steppe")
	_, err := h.startTrial(ctx, job, "")
	if retry.Transient(err) {
		return err
	}
	settled()
	if err != nil {
		return h.cfg.Backups.RecordCheck(ctx, job.Namespace, job.ID, fmt.Errorf("it could not begin: %w", err))
	}
	return nil
}

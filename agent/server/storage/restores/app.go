package restores

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/apps/releases"
	"github.com/steppe-project/steppe/agent/server/operations"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/backup"
	"github.com/steppe-project/steppe/model/operation"
)

// The restore of an app that also gets an earlier release stops the app first. Otherwise the present code would start on the
// earlier data, and might migrate it again.

// AppChange is what the restore of an app adds to a Change.
type AppChange struct {
	// Release is the number of the release that comes back, or 0. Stopped are the jobs that the restore stops for it.
	Release int
	Stopped []string
	// Begin is the encoded fsm.BeginRestores.
	Begin []byte
}

func (s *Starter) appKind() operations.Kind {
	return operations.Kind{
		Name: apps.OperationRestore, Needs: rpc.Can(acl.Namespace, acl.HostVolumeDelete), Cancel: s.cancelAppRestore, Goal: appServes,
		Undo: operations.Decoded(s.undoAppRestore), Leftovers: operations.LeftoversOf(leftStopped),
		Steps: []operations.Step{
			{Name: "stop", Run: operations.Decoded(s.stopApp), Limit: startLimit},
			{Name: "restore", Run: operations.Decoded(s.restoreData)},
			{Name: "start", Run: operations.Decoded(s.start), Limit: startLimit, Final: true},
			{Name: "release", Run: operations.Decoded(s.rollBack)},
			{Name: "apps", Run: s.eachDatabase(Logins.UpdateApps), Limit: startLimit},
		},
	}
}

type startsKey struct{}

// StartsStopped reports whether a rollback is that of a restore, and so also takes the jobs that are stopped.
func StartsStopped(ctx context.Context) bool { return ctx.Value(startsKey{}) != nil }

// ChooseRelease adds the release that fits the data to a change and its plan. It rehearses the rollback with the caller's rights.
func (s *Starter) ChooseRelease(ctx context.Context, c *Change, keep bool, plan *backup.AppRestorePlan) error {
	const advice = "To restore only the data, give -keep-release"
	snap, namespace := s.writer.Store.Snapshot(), c.Volumes[0].Namespace
	own := &operation.Operation{Namespace: namespace, Holds: []string{apps.Hold(c.Subject)}, Apps: []string{c.Subject}}
	if err := fsm.CheckOperation(snap, own, nil); err != nil { // the rehearsal would describe a release in progress as taken back
		return err
	}
	history := releases.HistoryOf(snap, namespace, c.Subject)
	plan.Notes = []string{"The code and the variables are the same as then, and stay."}
	switch then := history.At(plan.At); {
	case keep:
		plan.Notes = []string{"The code and the variables stay as they are."}
	case then == nil:
		return model.Errorf(model.CodeConflict, "the history of %q has no release that was live at the time of that backup. %s", c.Subject, advice)
	case then != history.Present:
		if err := s.planRelease(ctx, c, history.Jobs, then, plan); err != nil {
			return model.Errorf(model.CodeOf(err), "that data fits v%d, which cannot come back: %w. %s", then.Number, err, advice)
		}
	}
	plan.Warnings = append(plan.Warnings, c.missed(snap)...)
	return nil
}

// planRelease plans the return to a release, unless the jobs have its code and variables.
func (s *Starter) planRelease(ctx context.Context, c *Change, jobs []*model.Job, then *apps.Record, plan *backup.AppRestorePlan) error {
	notes := []string{fmt.Sprintf("%s stops for the restore, and starts with the code and variables of v%d, which was live then.", c.Subject, then.Number)}
	var running []string
	for _, job := range seq.Select(jobs, func(job *model.Job) bool { return !apps.RunsOnce(job) }) {
		switch had := then.Job(job.ID) != nil; {
		case !had:
			notes = append(notes, fmt.Sprintf("%s was added since, and stays stopped.", job.ID))
		case job.Stop:
			notes = append(notes, fmt.Sprintf("%s is stopped now, and starts too.", job.ID))
		}
		if !job.Stop {
			running = append(running, job.ID)
		}
	}
	out, err := s.askRollback(ctx, then.Namespace, then.App, apps.Rollback{To: then.Number, DryRun: true})
	if err != nil || out.Release == nil {
		return err
	}
	c.App.Release, c.App.Stopped = then.Number, running
	plan.Release, plan.Notes, plan.Warnings = then.Number, notes, append(plan.Warnings, out.Warnings...)
	return nil
}

func (s *Starter) askRollback(ctx context.Context, namespace, app string, r apps.Rollback) (*apps.Result, error) {
	ctx = context.WithValue(ctx, startsKey{}, true) // both handlers run on the leader
	out, err := msg.Rollback.Call(ctx, s.Caller, &msg.RollbackRequest{WriteOptions: msg.WriteOptions{Namespace: namespace}, Name: app, Rollback: r})
	if err != nil {
		return nil, err
	}
	return &out.Result, nil
}

// BeginApp starts the restore of an app, or in a dry run only checks it. The change's command is committed once the app has stopped.
func (s *Starter) BeginApp(ctx context.Context, c Change) (*operation.Operation, error) {
	if err := s.writer.CheckRoom(c.Command); err != nil {
		return nil, err
	}
	command, err := fsm.NewCommand(c.Command)
	if err != nil {
		return nil, err
	}
	c.App.Begin = command.Body
	r := requestFor(s.writer.Store.Snapshot(), c)
	r.With, r.Replaces, r.Holds = nil, nil, append(r.Holds, apps.Hold(c.Subject))
	return s.driver.Start(ctx, r)
}

// stopApp also ends the runs of the app's cron jobs. No further ones begin while their service is stopped.
func (s *Starter) stopApp(ctx context.Context, run *operations.Run, c *Change) (waiting error) {
	if c.App.Release == 0 {
		return nil
	}
	snap := run.Snapshot()
	for job := range snap.JobsIn(run.Namespace) {
		isRun := job.IsChild() && apps.NameOf(job) == run.Subject && (job.Stop || job.Status != model.JobStatusDead)
		if !isRun && !slices.Contains(c.App.Stopped, job.ID) {
			continue
		}
		if !job.Stop {
			stop := &msg.JobDeregisterRequest{WriteOptions: msg.WriteOptions{Namespace: run.Namespace}, JobID: job.ID}
			if _, err := msg.JobDeregister.Call(ctx, s.Caller, stop); err != nil {
				return err
			}
		}
		for a := range snap.AllocsByJob(run.Namespace, job.ID) {
			if !a.ClientTerminal() && a.ClientStatus != model.ClientUnknown {
				waiting = operations.Wait("waiting for %s to stop", a.Name)
			}
		}
	}
	if waiting != nil {
		return waiting
	}
	return run.Say(ctx, "%s is stopped.", run.Subject)
}

func (c *Change) hasBegun(snap *state.Snapshot) bool {
	return slices.ContainsFunc(c.Volumes, func(v Volume) bool { return restoreOf(snap, c, v) != nil })
}

func (s *Starter) restoreData(ctx context.Context, run *operations.Run, c *Change) error {
	snap := run.Snapshot()
	if c.hasBegun(snap) {
		return awaitRestore(ctx, run, c)
	}
	begin := new(fsm.BeginRestores)
	if _, err := begin.UnmarshalMsg(c.App.Begin); err != nil {
		return err
	}
	for i, r := range begin.Restores { // stopping the app may have written a volume's row
		if now := snap.Volume(r.Volume.ID); now != nil && fsm.EpochOf(now) == fsm.EpochOf(&r.Volume) {
			begin.Restores[i].Volume = *now
		}
	}
	if _, err := s.writer.Propose(ctx, "", begin); err != nil {
		return err
	}
	return operations.Wait("the nodes fetch the backup")
}

// rollBack begins the release that fits the data, and waits until it is live.
func (s *Starter) rollBack(ctx context.Context, run *operations.Run, c *Change) error {
	if c.App.Release == 0 {
		return nil
	}
	own := seq.Find(slices.Values(run.Snapshot().Releases(run.Namespace, run.Subject)), func(r *apps.Record) bool {
		return r.Restores != 0 && r.CreateTime >= run.CreateTime
	})
	switch {
	case own == nil:
		reason := fmt.Sprintf("code and variables of v%d, with its restored data", c.App.Release)
		out, err := s.askRollback(ctx, run.Namespace, run.Subject, apps.Rollback{To: c.App.Release, Reason: reason})
		if err != nil {
			return model.Errorf(model.CodeOf(err), "the data is restored, but v%d is not back: %w", c.App.Release, err)
		}
		if out.Release != nil {
			return operations.Wait("v%d is starting", out.Release.Number)
		}
	case own.Status.Active():
		return operations.Wait("v%d is %s", own.Number, own.Status)
	case !own.WasLive():
		return fmt.Errorf("the data is restored, but v%d with the code of v%d has failed: %s", own.Number, c.App.Release, own.Failure)
	default:
		if err := run.Say(ctx, "v%d is live, with the code and variables of v%d.", own.Number, c.App.Release); err != nil {
			return err
		}
	}
	return sayStopped(ctx, run, c)
}

// stillStopped returns those of the jobs that the restore has stopped that nobody has started or deleted since.
func (c *Change) stillStopped(snap *state.Snapshot) []string {
	return seq.Select(c.App.Stopped, func(id string) bool { return cmp.Or(snap.Job(c.Volumes[0].Namespace, id), &model.Job{}).Stop })
}

func (s *Starter) startApp(ctx context.Context, run *operations.Run, c *Change) error {
	snap := run.Snapshot()
	for _, id := range c.stillStopped(snap) {
		now := snap.Job(run.Namespace, id)
		start := &msg.JobRegisterRequest{WriteOptions: msg.WriteOptions{Namespace: run.Namespace}, Job: now.Copy()}
		start.Job.Stop, start.EnforceIndex, start.JobModifyIndex = false, true, now.JobModifyIndex
		if text := snap.Submission(run.Namespace, id, now.Version-1); text != nil { // a stopped version has none
			start.Submission = text.Text
		}
		if _, err := msg.JobRegister.Call(ctx, s.Caller, start); err != nil {
			return err
		}
	}
	return nil
}

// cancelAppRestore has nothing to stop before the nodes were asked for the data.
func (s *Starter) cancelAppRestore(ctx context.Context, op *operation.Operation) error {
	var c Change
	if err := operations.DataOf(op, &c); err != nil || !c.hasBegun(s.writer.Store.Snapshot()) {
		return err
	}
	return s.cancelRestore(ctx, op)
}

// undoAppRestore starts the app again if it still has the data that fits its code.
func (s *Starter) undoAppRestore(ctx context.Context, run *operations.Run, c *Change) error {
	snap, replaced := run.Snapshot(), false
	for _, v := range c.Volumes {
		r := restoreOf(snap, c, v)
		if r.Pending() && s.cancelRestore(ctx, &run.Operation) == nil {
			return operations.Wait("the restore of volume %s is ending", v.Name)
		}
		replaced = replaced || r != nil && (r.Swapping || r.Phase != backup.Failed)
	}
	if replaced {
		return sayStopped(ctx, run, c)
	}
	return s.startApp(ctx, run, c)
}

func sayStopped(ctx context.Context, run *operations.Run, c *Change) error {
	return run.SayAll(ctx, leftStopped(run.Snapshot(), &run.Operation, c)...)
}

// leftStopped names the jobs that have not got the earlier release.
func leftStopped(snap *state.Snapshot, op *operation.Operation, c *Change) []string {
	return seq.Map(c.stillStopped(snap), func(id string) string {
		return id + " stays stopped, because its code may not fit the data. To start it all the same: steppe job start " + hint.InNamespace(op.Namespace, id)
	})
}

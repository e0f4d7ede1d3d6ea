// Package restores makes an operation of each restore, promotion, move or import of volumes. Packages backups and mover replace the data. The
// operation watches that, and then does what must follow: a database and its apps agree on the password, and the releases that the
// data has missed are named. Its goal is that the services on the volumes serve.
//
// Contract: the operation is committed together with the command that begins the replacement, so neither exists without the other.
// Only the restore of an app commits that command in a step, because it may have to stop the app first.
package restores

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/operations"
	"github.com/steppe-project/steppe/agent/server/proposal"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/retry"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/operation"
)

// The kinds of operations.
const (
	JobRestore    = "job restore"
	VolumeRestore = "volume restore"
	Promotion     = "volume promote"
	Move          = "volume move"
	Import        = "volume import"
)

// startLimit is how long a database and its apps may take to start on the new data.
const startLimit = 15 * time.Minute

// Logins makes a database and its apps agree on the password. Both methods are steps of an operation.
type Logins interface {
	// AwaitLogin waits until a database accepts the password of its variable.
	AwaitLogin(ctx context.Context, run *operations.Run, database string) error
	// UpdateApps gives that password to the apps that have another one.
	UpdateApps(ctx context.Context, run *operations.Run, database string) error
}

// Starter begins restores and promotions.
type Starter struct {
	// Logins and Caller, which reaches this server's other handlers, must be set before the server runs.
	Logins Logins
	Caller rpc.Caller

	driver *operations.Driver
	writer proposal.Writer
}

// New makes a Starter, and adds its kinds of operations to the driver.
func New(driver *operations.Driver, writer proposal.Writer) *Starter {
	s := &Starter{driver: driver, writer: writer}
	after := []operations.Step{
		{Name: "start", Run: operations.Decoded(s.start), Limit: startLimit, Final: true},
		{Name: "apps", Run: s.eachDatabase(Logins.UpdateApps), Limit: startLimit},
	}
	for _, name := range []string{JobRestore, VolumeRestore} {
		driver.Add(operations.Kind{
			Name: name, Needs: rpc.Can(acl.Namespace, acl.HostVolumeDelete), Cancel: s.cancelRestore, Goal: usersServe,
			Steps: append([]operations.Step{{Name: "restore", Run: operations.Decoded(awaitRestore)}}, after...),
		})
	}
	driver.Add(operations.Kind{
		Name: Promotion, Needs: msg.VolumePromote.Needs, Cancel: s.cancelMove, Goal: usersServe,
		Steps: append([]operations.Step{{Name: "promote", Run: operations.Decoded(awaitPromotion)}}, after...),
	})
	driver.Add(operations.Kind{
		Name: Move, Needs: msg.VolumeMove.Needs, Cancel: s.cancelMove, Goal: usersServe,
		Steps: []operations.Step{{Name: "move", Run: operations.Decoded(awaitPromotion)}},
	})
	driver.Add(operations.Kind{ // the upload is over when it begins
		Name: Import, Needs: msg.VolumeImport.Needs, Goal: usersServe,
		Steps: []operations.Step{{Name: "start", Run: operations.Decoded(s.retryFailed), Final: true}},
	})
	driver.Add(s.appKind())
	return s
}

// Change is a replacement of the data of volumes in one namespace.
type Change struct {
	Kind, Subject string
	// ID is that of the restore or the move. It is empty if Command does the whole change.
	ID      string
	Volumes []Volume
	// Abandons is set if the data that the volumes have now is out of reach, so that no operation on it can end.
	Abandons bool
	App      AppChange `json:",omitzero"`
	// Began is set for an import, to the time at which its upload began.
	Began time.Time `json:",omitzero"`
	// Command begins the change. A dry run may have none.
	Command fsm.Body `json:"-"`
	DryRun  bool     `json:"-"`
}

// Volume is a volume of a Change.
type Volume struct {
	ID, Namespace, Name string
	// At is the time of the data that it gets, or 0 if it loses nothing.
	At int64
}

// Of describes a volume that gets the data of a time.
func Of(v *model.HostVolume, at int64) Volume {
	return Volume{ID: v.ID, Namespace: v.Namespace, Name: v.Name, At: at}
}

// Begin commits a change, or in a dry run only checks it. The operation is nil in a dry run, and while
// the cluster is on hold, when no job runs. A move or an import has none during an upgrade either.
func (s *Starter) Begin(ctx context.Context, c Change) (*operation.Operation, error) {
	snap := s.writer.Store.Snapshot()
	if c.DryRun && c.Command != nil {
		if err := s.writer.CheckRoom(c.Command); err != nil {
			return nil, err
		}
	}
	isUnknownToOthers := onlyWatches(c.Kind) && fsm.RequireNewest(snap) != nil
	if snap.SchedulerConfig().RestoreHold || isUnknownToOthers {
		if c.DryRun || c.Command == nil {
			return nil, nil
		}
		_, err := s.writer.Propose(ctx, "", c.Command)
		return nil, err
	}
	return s.driver.Start(ctx, requestFor(snap, c))
}

// Imported starts the operation that waits for the services on a volume after an import. It returns nil if no job mounts the volume.
func (s *Starter) Imported(ctx context.Context, v *model.HostVolume, began time.Time) (*operation.Operation, error) {
	if len(mounting(s.writer.Store.Snapshot(), v.Namespace, v.Name)) == 0 {
		return nil, nil
	}
	return s.Begin(ctx, Change{Kind: Import, Subject: v.Name, Volumes: []Volume{Of(v, 0)}, Began: began})
}

// onlyWatches reports whether the operations of a kind do nothing but wait, and so are in nobody's way.
func onlyWatches(kind string) bool { return kind == Move || kind == Import }

func requestFor(snap *state.Snapshot, c Change) operations.Request {
	r := operations.Request{Kind: c.Kind, Namespace: c.Volumes[0].Namespace, Subject: c.Subject, Data: c, With: operations.With(c.Command), DryRun: c.DryRun}
	if onlyWatches(c.Kind) {
		return r
	}
	for _, v := range c.Volumes {
		r.Holds = append(r.Holds, operation.HoldVolume(v.ID))
	}
	for _, name := range databasesOn(snap, c.Volumes) {
		r.Holds = append(r.Holds, operation.HoldJob(name))
	}
	if c.Kind != Promotion { // a lost machine cannot wait for a release
		r.Apps = appsOn(snap, c.Volumes...)
	}
	r.Replaces = func(other *operation.Operation) bool {
		// The command itself is refused while another restore or move is replacing the data.
		return c.Abandons || slices.Contains([]string{JobRestore, VolumeRestore, Promotion}, other.Kind)
	}
	return r
}

// start waits until the databases accept their passwords.
func (s *Starter) start(ctx context.Context, run *operations.Run, c *Change) error {
	if err := s.retryFailed(ctx, run, c); err != nil {
		return err
	}
	return s.eachDatabase(Logins.AwaitLogin)(ctx, run)
}

// retryFailed replaces the instances that had failed before they got the new data. They could otherwise wait for an hour, or for ever.
func (s *Starter) retryFailed(ctx context.Context, run *operations.Run, c *Change) error {
	snap := run.Snapshot()
	jobs := mounting(snap, run.Namespace, c.volumeNames()...)
	if c.Kind == apps.OperationRestore {
		jobs = append(jobs, jobsOfApp(snap, run.Namespace, c.Subject)...)
	}
	isLeftFailed := func(a *model.Allocation) bool {
		isWanted := a.NextAllocation == "" && !a.ServerTerminal() && a.DesiredTransition.ForceReschedule == nil
		return isWanted && a.ClientStatus == model.ClientFailed && a.CreateTime < run.StepTime
	}
	for _, id := range jobs {
		if job := snap.Job(run.Namespace, id); job.RunsToCompletion() || !seq.Any(snap.AllocsByJob(run.Namespace, id), isLeftFailed) {
			continue
		}
		again := &msg.JobEvaluateRequest{WriteOptions: msg.WriteOptions{Namespace: run.Namespace}, JobID: id, ForceReschedule: true}
		if _, err := msg.JobEvaluate.Call(ctx, s.Caller, again); err != nil {
			return err
		}
	}
	return nil
}

func (s *Starter) eachDatabase(do func(Logins, context.Context, *operations.Run, string) error) func(context.Context, *operations.Run) error {
	return operations.Decoded(func(ctx context.Context, run *operations.Run, c *Change) error {
		for _, name := range databasesOn(run.Snapshot(), c.Volumes) {
			if err := do(s.Logins, ctx, run, name); retry.Transient(err) {
				return err
			} else if err != nil {
				return errors.New("the data is in place, but " + err.Error())
			}
		}
		return nil
	})
}

// report says what the data of a change has missed.
func report(ctx context.Context, run *operations.Run, snap *state.Snapshot, c *Change, done []string) error {
	for _, text := range append(done, seq.Map(c.missed(snap), func(text string) string { return "Warning: " + text })...) {
		if err := run.Say(ctx, "%s", text); err != nil {
			return err
		}
	}
	return nil
}

// Package restores makes an operation of each restore or promotion of volumes. Packages backups and mover replace the data. The
// operation watches that, and then does what must follow: a database and its apps agree on the password, and the releases that the
// data has missed are named.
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
	"github.com/steppe-project/steppe/model/operation"
)

// The kinds of operations.
const (
	JobRestore    = "job restore"
	VolumeRestore = "volume restore"
	Promotion     = "volume promote"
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
		{Name: "start", Run: s.eachDatabase(Logins.AwaitLogin), Limit: startLimit, Final: true},
		{Name: "apps", Run: s.eachDatabase(Logins.UpdateApps), Limit: startLimit},
	}
	for _, name := range []string{JobRestore, VolumeRestore} {
		driver.Add(operations.Kind{
			Name: name, Needs: rpc.Can(acl.Namespace, acl.HostVolumeDelete), Cancel: s.cancelRestore,
			Steps: append([]operations.Step{{Name: "restore", Run: operations.Decoded(awaitRestore)}}, after...),
		})
	}
	driver.Add(operations.Kind{
		Name: Promotion, Needs: msg.VolumePromote.Needs, Cancel: s.cancelMove,
		Steps: append([]operations.Step{{Name: "promote", Run: operations.Decoded(awaitPromotion)}}, after...),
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
// the cluster is on hold, when no job runs.
func (s *Starter) Begin(ctx context.Context, c Change) (*operation.Operation, error) {
	snap := s.writer.Store.Snapshot()
	if c.DryRun && c.Command != nil {
		if err := s.writer.CheckRoom(c.Command); err != nil {
			return nil, err
		}
	}
	if snap.SchedulerConfig().RestoreHold {
		if c.DryRun {
			return nil, nil
		}
		_, err := s.writer.Propose(ctx, "", c.Command)
		return nil, err
	}
	return s.driver.Start(ctx, requestFor(snap, c))
}

func requestFor(snap *state.Snapshot, c Change) operations.Request {
	r := operations.Request{Kind: c.Kind, Namespace: c.Volumes[0].Namespace, Subject: c.Subject, Data: c, With: operations.With(c.Command), DryRun: c.DryRun}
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

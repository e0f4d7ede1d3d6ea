// Package timerestore makes a new PostgreSQL database with the data that another had at an instant. It also does that regularly as a
// trial, in a database that nothing can reach, which it checks and erases.
//
// Both are operations. Package backups restores the volume with its log, and package settings makes the job.
package timerestore

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/loop"
	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/apps/settings"
	"github.com/steppe-project/steppe/agent/server/operations"
	"github.com/steppe-project/steppe/agent/server/storage/backups"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/internal/hint"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/backup"
	"github.com/steppe-project/steppe/model/operation"
	"github.com/steppe-project/steppe/model/verdict"
)

// Config is what Handlers need.
type Config struct {
	Store  *state.Store
	Host   loop.Host
	Driver *operations.Driver
	// Node returns a caller for a node, and Caller reaches this server's other handlers.
	Node   func(id string) rpc.Caller
	Caller rpc.Caller
	// Place returns another node that could have a volume and run its job, or nil.
	Place     func(ctx context.Context, v *model.HostVolume) (n *model.Node, why string, err error)
	Backups   *backups.Handlers
	Databases *settings.Handlers
	Now       func() time.Time
}

// Handlers starts the operations.
type Handlers struct{ cfg Config }

// New makes the handlers, and adds their kinds of operations to the driver.
func New(cfg Config) *Handlers {
	h := &Handlers{cfg: cfg}
	cfg.Driver.Add(h.restoreKind())
	cfg.Driver.Add(h.trialKind())
	return h
}

// Register adds the handlers to srv.
func (h *Handlers) Register(srv *rpc.Server) {
	rpc.Handle(srv, msg.DatabaseRestoreAt, h.restoreAt)
	rpc.Handle(srv, msg.DatabaseVerify, h.verify)
}

// database returns the job of a PostgreSQL database.
func (h *Handlers) database(ctx context.Context, namespace, name string) (*model.Job, error) {
	if _, err := h.cfg.Host.ReadIndex(ctx); err != nil {
		return nil, err
	}
	snap := h.cfg.Store.Snapshot()
	if err := msg.DatabaseCreate.Needs.Check(rpc.PrincipalOf(ctx), namespace); err != nil {
		return nil, err
	}
	switch job := snap.Job(namespace, name); {
	case job == nil || !verdict.IsDatabase(job):
		return nil, model.Errorf(model.CodeNotFound, "no database is named %.100q: see steppe db list, or for a deleted one, steppe undo", name)
	case !apps.IsPostgres(job):
		return nil, model.Errorf(model.CodeInvalid, "only postgres has a log. To go back to a backup of %s: steppe job restore %s",
			name, hint.InNamespace(namespace, name))
	default:
		return job, nil
	}
}

func (h *Handlers) restoreAt(ctx context.Context, r *msg.TimeRestoreRequest) (*apps.TimeRestorePlan, error) {
	want := r.Restore
	job, err := h.database(ctx, r.RequestNamespace(), r.Name)
	if err != nil {
		return nil, err
	}
	if first := operations.StartedBy(h.cfg.Store.Snapshot(), r.RequestID); first != nil {
		return &apps.TimeRestorePlan{Name: first.Subject, At: want.At, Operation: first}, nil
	}
	switch {
	case (want.At == 0) == (want.Before == ""):
		return nil, model.Errorf(model.CodeInvalid, "name either a time or a release")
	case want.Replace && want.Name != "":
		return nil, model.Errorf(model.CodeInvalid, "give either a -name for a new database, or -replace")
	case want.Before != "":
		if want.At, err = beginningOf(h.cfg.Store.Snapshot(), job, want.Before); err != nil {
			return nil, err
		}
	}
	if err := h.cfg.Backups.CheckTime(ctx, job, want.At); err != nil {
		return nil, err
	}
	if want.Replace {
		return h.replace(ctx, job, want)
	}
	if want.Name == "" {
		want.Name = fmt.Sprintf("%.47s-%s", job.ID, time.Unix(0, want.At).UTC().Format("20060102-150405"))
	}
	p := &progress{Name: want.Name, At: want.At}
	return h.start(ctx, job, p, operations.Request{RequestID: r.RequestID, DryRun: want.DryRun})
}

// beginningOf returns the time at which a release of one of a database's apps began, which is before its release command.
func beginningOf(snap *state.Snapshot, job *model.Job, release string) (int64, error) {
	app, version, named := strings.Cut(release, "/")
	if users := snap.UsersOf(job.Namespace, job.ID); !named && len(users) == 1 {
		app, version = users[0], release
	} else if !named {
		return 0, model.Errorf(model.CodeInvalid, "%s has %d apps, so name the release with its app, as in shop/v12", job.ID, len(users))
	}
	number, err := strconv.Atoi(strings.TrimPrefix(version, "v"))
	if err != nil {
		return 0, model.Errorf(model.CodeInvalid, "%.100q is not a release such as v12, or shop/v12", release)
	}
	r := seq.Find(slices.Values(snap.Releases(job.Namespace, app)), func(r *apps.Record) bool { return r.Number == number })
	if r == nil {
		return 0, model.Errorf(model.CodeNotFound, "the history of %.100q has no v%d: see steppe releases, or give a time with -at", app, number)
	}
	return r.CreateTime, nil
}

// replace restores the database's own volume. The rest is as in any restore of a job.
func (h *Handlers) replace(ctx context.Context, job *model.Job, want apps.TimeRestore) (*apps.TimeRestorePlan, error) {
	request := &msg.BackupRestoreJobRequest{
		WriteOptions: msg.WriteOptions{Namespace: job.Namespace}, Restore: backup.JobRestoreRequest{Job: job.ID, At: want.At, DryRun: true},
	}
	if backup.IsListedAs(want.At, want.At) { // the last nanosecond of a second could stand for a backup, and no commit has such a time
		request.Restore.At--
	}
	out, err := msg.BackupRestoreJob.Call(ctx, h.cfg.Caller, request)
	if err != nil {
		return nil, err
	}
	if len(out.Plan.Volumes) != 1 || out.Plan.Volumes[0].Restore.Reaches != request.Restore.At {
		return nil, model.Errorf(model.CodeConflict, "the volume of %s cannot be brought to that instant alone: make a new database, without -replace", job.ID)
	}
	point := out.Plan.Volumes[0].Restore.Point
	if !want.DryRun {
		request.Restore.DryRun, request.Restore.Expect = false, []string{point.ID}
		if out, err = msg.BackupRestoreJob.Call(ctx, h.cfg.Caller, request); err != nil {
			return nil, err
		}
	}
	return &apps.TimeRestorePlan{Name: job.ID, At: want.At, BackupAt: point.At, Warnings: out.Plan.Warnings, Operation: out.Plan.Operation}, nil
}

// start begins the operation that makes a copy. Its steps have all rights, so their writes are first rehearsed with the caller's.
func (h *Handlers) start(ctx context.Context, job *model.Job, p *progress, r operations.Request) (*apps.TimeRestorePlan, error) {
	if err := h.cfg.Databases.CheckClone(ctx, job, p.clone("")); err != nil {
		return nil, err
	}
	begin, err := h.cfg.Backups.PlanCopy(ctx, job, p.At, p.Name+apps.DataSuffix, h.nodeFor(ctx, job))
	if err != nil {
		return nil, err
	}
	r.Kind, r.Subject = kindRestore, p.Name
	if p.Trial {
		r.Kind, r.Subject, begin.Volume.Policy = kindTrial, job.ID, &model.VolumePolicy{Backup: new(false)}
	}
	p.From, p.VolumeID = job.ID, begin.Volume.ID
	r.Namespace, r.Data, r.With = job.Namespace, p, operations.With(begin)
	r.Holds = append(r.Holds, operation.HoldJob(p.Name), operation.HoldVolume(p.VolumeID))
	op, err := h.cfg.Driver.Start(ctx, r)
	return &apps.TimeRestorePlan{Name: p.Name, At: p.At, BackupAt: begin.Restore.Point.At, Operation: op}, err
}

// nodeFor prefers a node without the database, so that the copy takes neither its disk nor its memory. It returns "" if there is none.
func (h *Handlers) nodeFor(ctx context.Context, job *model.Job) string {
	volumes := h.cfg.Store.Snapshot().VolumesNamed(job.Namespace, job.ID+apps.DataSuffix)
	if len(volumes) == 0 {
		return ""
	}
	if n, _, _ := h.cfg.Place(ctx, volumes[0]); n != nil { // without one, the restore chooses
		return n.ID
	}
	return ""
}

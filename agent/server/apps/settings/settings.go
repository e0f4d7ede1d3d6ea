// Package settings changes apps on the leader: their settings, cron jobs and databases.
//
// A change edits copies of the app's jobs, and hands them to the same write as `steppe apply`. So each part passes admission
// with its author's permissions, and a change that is refused changes nothing. Before an app's first release, the same code edits
// a job in its record, and Derive later moves those settings to the real ones.
package settings

import (
	"cmp"
	"context"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/apps/releases"
	"github.com/steppe-project/steppe/agent/server/apps/written"
	"github.com/steppe-project/steppe/agent/server/operations"
	"github.com/steppe-project/steppe/agent/server/security/secrets"
	"github.com/steppe-project/steppe/agent/server/storage/imagestore"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/fsm/state/message"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

// Handlers answers the calls of this package.
type Handlers struct {
	Store     *state.Store
	Region    string
	ReadIndex func(context.Context) (uint64, error)
	Secrets   *secrets.Handlers
	Write     msg.ObjectsWriter
	// Images has the images that were built or pushed. It may be nil.
	Images *imagestore.Store
	// Written finds the files that instances have written outside of their volumes. It may be nil.
	Written *written.Handlers
	// Caller reaches this server's other handlers.
	Caller rpc.Caller
	// Node returns a caller for a node.
	Node func(id string) rpc.Caller
	// Servers counts the cluster's servers. It may be nil.
	Servers func() int
	// Redeploy starts at once the deploys that an app's settings call for. The leader would find them by itself.
	Redeploy func(ctx context.Context, namespace, app string) error

	// SkipsPulls, if set, reports whether no node may be asked for an image: in a plan, and for a namespace that is yet to be committed.
	SkipsPulls func(namespace string) bool

	driver *operations.Driver
}

// Register adds the handlers to srv. Package query answers reads.
func (h *Handlers) Register(srv *rpc.Server) {
	rpc.Handle(srv, msg.AppCreate, h.create)
	rpc.Handle(srv, msg.AppChange, h.change)
	rpc.Handle(srv, msg.AppSourced, h.takeSourced)
	rpc.Handle(srv, msg.AppPromote, h.promote)
	rpc.Handle(srv, msg.AppValues, h.readValues)
	rpc.Handle(srv, msg.DatabaseCreate, h.createDatabase)
	rpc.Handle(srv, msg.DatabaseAttach, h.attachDatabase)
	rpc.Handle(srv, msg.DatabaseDelete, h.deleteDatabase)
	rpc.Handle(srv, msg.DatabaseExtensions, h.listExtensions)
	rpc.Handle(srv, msg.DatabaseExtend, h.addExtension)
	rpc.Handle(srv, msg.DatabasePassword, h.changePassword)
}

func invalid(format string, args ...any) error {
	return model.Errorf(model.CodeInvalid, format, args...)
}

func conflict(format string, args ...any) error {
	return model.Errorf(model.CodeConflict, format, args...)
}

func errStopped(job *model.Job) error {
	return conflict("job %q is stopped, and a change would start it; start it first: steppe start %[1]s", job.ID)
}

// draft is a change that is being made from one snapshot.
type draft struct {
	*Handlers
	snap      *state.Snapshot
	namespace string
	// app has copies of the jobs, which the change edits.
	app *apps.Target
	// values has the new secrets by the path of their variable, which is listed as soon as its items may change.
	values  map[string]map[string]string
	write   msg.ObjectsWriteRequest
	intent  apps.Intent
	reasons []string
	force   bool // as in apps.Change
	result  apps.Result
	// opened has the items of the variables that secrets were copied from.
	opened map[*model.SealedVariable]map[string]string
	// role is set if app has a job of the record, in place of its own.
	role string
	// deploys is set if the draft completes a deploy.
	deploys bool
}

func (h *Handlers) newDraft(ctx context.Context, o msg.WriteOptions) (*draft, error) {
	if _, err := h.ReadIndex(ctx); err != nil {
		return nil, err
	}
	d := &draft{Handlers: h, snap: h.Store.Snapshot(), namespace: o.RequestNamespace(), values: map[string]map[string]string{}}
	d.write.WriteOptions, d.opened = o, map[*model.SealedVariable]map[string]string{}
	return d, nil
}

// attempts is how often a change is made anew because its jobs were written meanwhile.
const attempts = 3

var errRaced = conflict("the app is being changed by somebody else: try again")

// commit lets build fill a draft, and writes it. app names the app that it releases, if any.
func (h *Handlers) commit(ctx context.Context, o msg.WriteOptions, app string, build func(*draft) error) (*msg.AppChangeResponse, error) {
	for range attempts {
		d, err := h.newDraft(ctx, o)
		if err != nil {
			return nil, err
		}
		if o.RequestID != "" && d.snap.Request(o.RequestID) != nil {
			return d.repeat(ctx, app)
		}
		if err := build(d); err != nil {
			return nil, err
		}
		if len(d.write.Jobs)+len(d.write.Variables)+len(d.write.Purge)+len(d.intent.Digests) == 0 && d.write.App == nil {
			return &msg.AppChangeResponse{WriteMeta: msg.WriteMeta{Index: d.snap.Index()}, Result: d.withRegions()}, nil
		}
		out, err := h.Write(ctx, &d.write)
		if err != nil {
			return nil, err
		}
		if !out.Stale {
			return d.answer(out), nil
		}
	}
	return nil, errRaced
}

// repeat answers the retry of a change that was committed.
func (d *draft) repeat(ctx context.Context, app string) (*msg.AppChangeResponse, error) {
	d.write.Release = &apps.Intent{Namespace: d.namespace, App: app}
	if found, err := find(d.snap, d.namespace, app); err == nil {
		d.write.Release.App = found.App
	}
	out, err := d.Write(ctx, &d.write)
	if err != nil {
		return nil, err
	}
	if out.Stale {
		return nil, errRaced
	}
	return d.answer(out), nil
}

func (d *draft) answer(out *msg.ObjectsWriteResponse) *msg.AppChangeResponse {
	d.result.Release = out.Release
	d.result.Notes, d.result.Warnings = append(d.result.Notes, out.Notes...), append(d.result.Warnings, out.Warnings...)
	for _, job := range out.Jobs {
		d.result.Warnings = append(d.result.Warnings, strings.Split(job.Warnings, "\n* ")[1:]...)
	}
	return &msg.AppChangeResponse{WriteMeta: out.WriteMeta, Result: d.withRegions()}
}

// open looks up the app that the draft changes.
func (d *draft) open(name, service string) error {
	found, err := find(d.snap, d.namespace, name)
	if err != nil {
		return err
	}
	if waits(found) {
		d.openStandIn(found.App, roleWaiting)
		if service != "" && service != found.App {
			return errNoServices(found.App)
		}
		return nil
	}
	// Look it up again among copies, so that the services that it names can be edited.
	if d.app, err = apps.Find(slices.Values(append(seq.Map(found.Jobs, (*model.Job).Copy), found.Crons...)), name); err != nil {
		return err
	}
	d.intent = apps.Intent{Namespace: d.namespace, App: d.app.App, Guarded: true, Commands: map[string]string{}}
	if service != "" {
		return d.app.Select(service)
	}
	return nil
}

// services returns the service that a change is for. Unless that was named, it is followed by the others that run its image.
func (d *draft) services() ([]apps.Unit, error) {
	if why := locked(d.snap, d.app.Jobs...); why != "" {
		return nil, conflict("%s", why)
	}
	main, err := d.app.Lead()
	switch {
	case err != nil:
		return nil, err
	case locked(d.snap, main.Job) != "":
		return nil, conflict("%s", locked(d.snap, main.Job))
	case main.Job.Stop:
		return nil, errStopped(main.Job)
	}
	return d.withSameImage(main), nil
}

// withSameImage returns a service, followed by those that share its settings.
func (d *draft) withSameImage(main apps.Unit) []apps.Unit {
	units := []apps.Unit{main}
	for _, u := range apps.Units(d.app.Jobs...) {
		switch {
		case len(d.app.Named) > 0 || u == main || u.Image() == "" || u.Image() != main.Image():
		case setOf(u.Job) != setOf(main.Job) || u.Job.Meta[apps.MetaApp] != "" || locked(d.snap, u.Job) != "":
		default:
			units = append(units, u)
		}
	}
	return units
}

func (d *draft) register(job *model.Job) { d.write.Jobs = append(d.write.Jobs, d.registration(job)) }

// registration writes a job with the source of its present version.
func (d *draft) registration(job *model.Job) msg.JobRegisterRequest {
	r := msg.JobRegisterRequest{WriteOptions: msg.WriteOptions{Namespace: d.namespace}, Job: job, EnforceIndex: true, Settled: true}
	if now := d.snap.Job(d.namespace, job.ID); now != nil {
		r.JobModifyIndex = now.JobModifyIndex
		if source := d.snap.Submission(d.namespace, job.ID, now.Version); source != nil {
			r.Submission = source.Text
		}
	}
	return r
}

// settle completes a job that may have been edited since it was like before, and adds its new secrets to the write.
func (d *draft) settle(ctx context.Context, job, before *model.Job) (changed bool, err error) {
	newSecrets, err := d.storeSecretsOf(ctx, job)
	if err != nil {
		return false, err
	}
	if reflect.DeepEqual(job, before) { // the common case needs no digests
		return newSecrets, nil
	}
	same, err := message.SameSpec(job, before)
	if !same {
		apps.Finish(job)
	}
	return !same || newSecrets, err
}

func (d *draft) reason() string { return strings.Join(seq.Abridge(d.reasons, 5), ", ") }

// release adds the jobs and secrets that have changed to the write, and makes that a release.
func (d *draft) release(ctx context.Context, reason string) error {
	if d.role != "" {
		return d.storeStandIn(ctx)
	}
	for _, job := range d.app.Jobs {
		now := d.snap.Job(d.namespace, job.ID)
		changed, err := d.settle(ctx, job, now)
		if err != nil {
			return err
		}
		if !changed {
			if len(releases.MovedTags(d.snap, now, d.intent.Digests)) == 0 {
				delete(d.intent.Commands, job.ID)
			}
			continue
		}
		d.register(job)
		if job.Stop {
			d.note("%s is stopped. It has the change when you start it.", job.ID)
		} else if job.Type == model.JobTypeBatch && !job.IsTemplate() {
			d.note("The batch job %q has changed, so it runs again.", job.ID)
		}
	}
	d.intent.Reason = cmp.Or(reason, d.reason())
	d.write.Release = &d.intent
	return nil
}

func (d *draft) note(format string, args ...any) { addOnce(&d.result.Notes, format, args...) }

func (d *draft) warn(format string, args ...any) { addOnce(&d.result.Warnings, format, args...) }

func (d *draft) because(format string, args ...any) { addOnce(&d.reasons, format, args...) }

func addOnce(list *[]string, format string, args ...any) {
	seq.AddOnce(list, fmt.Sprintf(format, args...))
}

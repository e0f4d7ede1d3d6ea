// Package settings changes apps on the leader: their settings, cron jobs and databases.
//
// A change edits copies of the app's jobs, and hands them to the same write as `steppe apply`. So each part passes admission
// with its author's permissions, and a change that is refused changes nothing.
package settings

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/operations"
	"github.com/steppe-project/steppe/agent/server/security/secrets"
	"github.com/steppe-project/steppe/agent/server/storage/imagestore"
	"github.com/steppe-project/steppe/fsm"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/fsm/state/message"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/feature"
	"github.com/steppe-project/steppe/sched/reconcile"
)

// Handlers answers the calls of this package.
type Handlers struct {
	Store     *state.Store
	Region    string
	ReadIndex func(context.Context) (uint64, error)
	Secrets   *secrets.Handlers
	Write     msg.ObjectsWriter
	// Images knows which instances have data that ends with them. It may be nil.
	Images *imagestore.Store
	// Caller reaches this server's other handlers.
	Caller rpc.Caller
	// Node returns a caller for a node.
	Node func(id string) rpc.Caller

	driver *operations.Driver
}

// Register adds the handlers to srv. Package query answers reads.
func (h *Handlers) Register(srv *rpc.Server) {
	rpc.Handle(srv, msg.AppChange, h.change)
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
	force   bool // data in anonymous volumes may be lost
	result  apps.Result
}

// attempts is how often a change is made anew because its jobs were written meanwhile.
const attempts = 3

var errRaced = conflict("the app is being changed by somebody else: try again")

// commit lets build fill a draft, and writes it. app names the app that it releases, if any.
func (h *Handlers) commit(ctx context.Context, o msg.WriteOptions, app string, build func(*draft) error) (*msg.AppChangeResponse, error) {
	for range attempts {
		if _, err := h.ReadIndex(ctx); err != nil {
			return nil, err
		}
		d := &draft{Handlers: h, snap: h.Store.Snapshot(), namespace: o.RequestNamespace(), values: map[string]map[string]string{}}
		d.write.WriteOptions = o
		if err := fsm.Gate(feature.Apps, d.snap.FeatureLevel()); err != nil {
			return nil, err
		}
		if o.RequestID != "" && d.snap.Request(o.RequestID) != nil {
			return d.repeat(ctx, app)
		}
		if err := build(d); err != nil {
			return nil, err
		}
		if len(d.write.Jobs)+len(d.write.Variables)+len(d.write.Purge) == 0 {
			return &msg.AppChangeResponse{WriteMeta: msg.WriteMeta{Index: d.snap.Index()}, Result: d.result}, nil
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
	d.result.Warnings = append(d.result.Warnings, out.Warnings...)
	for _, job := range out.Jobs {
		d.result.Warnings = append(d.result.Warnings, strings.Split(job.Warnings, "\n* ")[1:]...)
	}
	return &msg.AppChangeResponse{WriteMeta: out.WriteMeta, Result: d.result}
}

// open looks up the app that the draft changes.
func (d *draft) open(name, service string) error {
	found, err := find(d.snap, d.namespace, name)
	if err != nil {
		return err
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
	main, err := d.app.Main()
	switch {
	case err != nil:
		return nil, err
	case locked(d.snap, main.Job) != "":
		return nil, conflict("%s", locked(d.snap, main.Job))
	case main.Job.Stop:
		return nil, errStopped(main.Job)
	}
	units := []apps.Unit{main}
	for _, u := range apps.Units(d.app.Jobs...) {
		switch {
		case len(d.app.Named) > 0 || u == main || u.Image() == "" || u.Image() != main.Image():
		case setOf(u.Job) != setOf(main.Job) || u.Job.Meta[apps.MetaApp] != "" || locked(d.snap, u.Job) != "":
		case u.Job.Stop:
			d.warn("%s is stopped, and is left as it is", u.Name())
		default:
			units = append(units, u)
		}
	}
	return units, nil
}

// register adds a job to the write, with the source of its present version.
func (d *draft) register(job *model.Job) {
	r := msg.JobRegisterRequest{WriteOptions: msg.WriteOptions{Namespace: d.namespace}, Job: job, EnforceIndex: true, Settled: true}
	if now := d.snap.Job(d.namespace, job.ID); now != nil {
		r.JobModifyIndex = now.JobModifyIndex
		if source := d.snap.Submission(d.namespace, job.ID, now.Version); source != nil {
			r.Submission = source.Text
		}
	}
	d.write.Jobs = append(d.write.Jobs, r)
}

// release adds the jobs and secrets that have changed to the write, and makes that a release.
func (d *draft) release(ctx context.Context, reason string) error {
	for _, job := range d.app.Jobs {
		stored := len(d.write.Variables)
		for _, u := range apps.Units(job) {
			for _, databases := range []bool{false, true} {
				if err := d.storeSecrets(ctx, u, databases); err != nil {
					return err
				}
			}
		}
		same, err := message.SameSpec(job, d.snap.Job(d.namespace, job.ID))
		if err != nil {
			return err
		}
		if same && stored == len(d.write.Variables) {
			delete(d.intent.Commands, job.ID)
			continue
		}
		if err := d.checkData(ctx, job, stored < len(d.write.Variables)); err != nil {
			return err
		}
		d.register(job)
		if job.Type == model.JobTypeBatch && !job.IsTemplate() {
			d.note("The batch job %q has changed, so it runs again.", job.ID)
		}
	}
	d.intent.Reason = cmp.Or(reason, strings.Join(seq.Abridge(d.reasons, 5), ", "))
	d.write.Release = &d.intent
	return nil
}

// checkData refuses to replace an instance whose data is in no named volume. New secrets replace all instances.
func (d *draft) checkData(ctx context.Context, job *model.Job, newSecrets bool) error {
	if d.Images == nil || d.force {
		return nil
	}
	ending := seq.Filter(d.snap.AllocsByJob(d.namespace, job.ID), func(a *model.Allocation) bool {
		return !a.Terminal() && (newSecrets || reconcile.Changed(a.Job, job, a.TaskGroup))
	})
	for _, v := range d.Images.AnonymousVolumes(ctx, slices.Collect(ending)) {
		if v.Path != "" {
			return conflict("this would lose the data in %s of task %q, a VOLUME that ends with its instance: "+
				"save it and mount a named volume there, or give -force", v.Path, v.Task)
		}
		d.warn("the node of task %q did not say whether its image has a VOLUME, whose data would be lost", v.Task)
	}
	return nil
}

// storeSecrets writes one of a service's two variables, with the items that its settings still name.
func (d *draft) storeSecrets(ctx context.Context, u apps.Unit, databases bool) error {
	path := u.SecretsPath(databases)
	values, touched := d.values[path]
	if !touched {
		return nil
	}
	// Check first, or the answer would tell whether a guessed value is the present one.
	if err := canHaveSecrets(ctx, u, path); err != nil {
		return err
	}
	now, err := d.variable(ctx, path)
	if err != nil {
		return err
	}
	items := map[string]string{}
	maps.Copy(items, now.Items)
	maps.Copy(items, values)
	maps.DeleteFunc(items, func(name, _ string) bool {
		s := u.Setting(apps.KindEnv, name)
		return s == nil || !s.Secret || (s.Database != "") != databases
	})
	if !maps.Equal(items, now.Items) {
		d.store(now, items)
	}
	return nil
}

// canHaveSecrets returns why the caller cannot write the variable at path for a service, or nil.
func canHaveSecrets(ctx context.Context, u apps.Unit, path string) error {
	if err := secrets.Authorize(ctx, u.Job.Namespace, path, acl.Write); err != nil {
		return err
	}
	if strings.Contains(u.Job.ID, "/") || model.ValidateVariablePath(path) != nil {
		return invalid("job %q cannot have secrets: its name may have up to 97 letters, digits and - _ .", u.Job.ID)
	}
	return nil
}

// variable decrypts a variable, whoever asks. One that does not exist is empty.
func (d *draft) variable(ctx context.Context, path string) (*model.Variable, error) {
	if sealed := d.snap.Variable(d.namespace, path); sealed != nil {
		return d.Secrets.Open(ctx, sealed)
	}
	return &model.Variable{Path: path}, nil
}

func (d *draft) store(v *model.Variable, items map[string]string) {
	d.write.Variables = append(d.write.Variables,
		msg.VariableRequest{WriteOptions: msg.WriteOptions{Namespace: d.namespace}, Path: v.Path, Items: items, CAS: &v.ModifyIndex})
}

func (d *draft) note(format string, args ...any) { addOnce(&d.result.Notes, format, args...) }

func (d *draft) warn(format string, args ...any) { addOnce(&d.result.Warnings, format, args...) }

func (d *draft) because(format string, args ...any) { addOnce(&d.reasons, format, args...) }

func addOnce(list *[]string, format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(*list, text) {
		*list = append(*list, text)
	}
}

package settings

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/fsm/state"
	"github.com/steppe-project/steppe/fsm/state/message"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/repos"
	"github.com/steppe-project/steppe/model/rules"
)

// The roles of the jobs in an app's record.
const (
	roleWaiting  = "waiting"
	rolePreviews = "previews"
)

// recordOf returns a copy of an app's record, which is empty if none is stored.
func recordOf(snap *state.Snapshot, namespace, app string) *apps.Definition {
	return new(*cmp.Or(snap.App(namespace, app), &apps.Definition{Namespace: namespace, Name: app}))
}

// waitingJob returns the job that holds an app's settings until its first release, or nil if the app is past that or does not exist.
func waitingJob(snap *state.Snapshot, namespace, app string) *model.Job {
	record := snap.App(namespace, app)
	if len(record.WaitingJobs()) > 0 {
		return record.Waiting
	}
	source := snap.Source(namespace, app)
	exists := record != nil || source != nil && source.Main.Deployed == "" || len(snap.Releases(namespace, app)) > 0 || parentOf(snap, namespace, app) != ""
	if !exists || len(snap.Target(namespace, app).Jobs) > 0 {
		return nil
	}
	return apps.StandIn(namespace, app, roleWaiting)
}

// waits reports whether an app that find has returned has the job of its record. That is the only one without an index.
func waits(t *apps.Target) bool { return t.Jobs[0].CreateIndex == 0 }

func errNoServices(app string) error {
	return conflict("%s has no services before its first release: make this setting for the whole app, or after the deploy", app)
}

// parentOf returns the namespace of the app that an app is a preview of, or "".
func parentOf(snap *state.Snapshot, namespace, app string) string {
	if parent, name, _ := strings.Cut(repos.OwnerOf(snap.Namespace(namespace)), "/"); name == app {
		return parent
	}
	return ""
}

func (h *Handlers) create(ctx context.Context, r *msg.NameRequest) (*msg.AppChangeResponse, error) {
	if err := apps.CheckName(r.Name); err != nil {
		return nil, err
	}
	return h.commit(ctx, r.WriteOptions, r.Name, func(d *draft) error {
		switch found, err := find(d.snap, d.namespace, r.Name); {
		case err == nil && found.App == r.Name:
			return conflict("the app %q exists: see steppe app status %[1]s", r.Name)
		case d.snap.Job(d.namespace, r.Name) != nil:
			return conflict("the app %q has a job named %q: choose another name", apps.NameOf(d.snap.Job(d.namespace, r.Name)), r.Name)
		}
		d.write.App = &apps.Definition{Namespace: d.namespace, Name: r.Name, Waiting: apps.StandIn(d.namespace, r.Name, roleWaiting)}
		d.result.Stored = true
		return nil
	})
}

// openStandIn has the draft edit one of the jobs in an app's record, instead of the app's own.
func (d *draft) openStandIn(app, role string) {
	record := recordOf(d.snap, d.namespace, app)
	job := cmp.Or(*standInOf(record, role), apps.StandIn(d.namespace, app, role))
	d.app, d.role = &apps.Target{App: app, Jobs: []*model.Job{job.Copy()}}, role
	d.intent = apps.Intent{Commands: map[string]string{}}
}

func standInOf(record *apps.Definition, role string) **model.Job {
	if role == rolePreviews {
		return &record.Previews
	}
	return &record.Waiting
}

// storeStandIn adds the edited record and its secrets to the write.
func (d *draft) storeStandIn(ctx context.Context) error {
	job, record := d.app.Jobs[0], recordOf(d.snap, d.namespace, d.app.App)
	if len(job.Settings) > apps.MaxSettings {
		return invalid("%s would have more than %d settings", job.ID, apps.MaxSettings)
	}
	apps.Finish(job)
	if err := model.ProblemsError(rules.Problems(job)); err != nil {
		return err
	}
	newSecrets, err := d.storeSecretsOf(ctx, job)
	if err != nil {
		return err
	}
	slot := standInOf(record, d.role)
	if same, err := message.SameSpec(job, cmp.Or(*slot, &model.Job{})); err != nil || same && !newSecrets {
		return err
	}
	for _, r := range d.snap.Releases(d.namespace, d.app.App) {
		if r.Status.Active() && len(r.Work.Stages) > 0 { // its last stage writes the record
			return conflict("v%d of %q is still %s: wait for it, or end it with steppe rollback %[2]s", r.Number, r.App, r.Status)
		}
	}
	if record.Waiting == nil { // only a release ends the wait
		record.Waiting = waitingJob(d.snap, d.namespace, d.app.App)
	}
	job.Version++
	*slot, d.write.App, d.result.Stored = job, record, true
	switch {
	case d.write.DryRun:
	case d.role == rolePreviews:
		d.note("Stored for the previews of %s: %s.", d.app.App, d.reason())
	default:
		d.note("Stored for the first release of %s: %s.", d.app.App, d.reason())
	}
	return nil
}

func (h *Handlers) readValues(ctx context.Context, r *msg.AppValuesRequest) (*msg.AppValuesResponse, error) {
	d, err := h.newDraft(ctx, msg.WriteOptions{Namespace: r.RequestNamespace()})
	if err != nil {
		return nil, err
	}
	if err := d.open(r.Name, ""); err != nil {
		return nil, err
	}
	u, err := d.app.Lead()
	if err != nil {
		return nil, err
	}
	if r.Build { // a preview is built before its release takes the app's newest variables
		if err := d.followParent(ctx); err != nil {
			return nil, err
		}
	}
	out := &msg.AppValuesResponse{}
	for _, v := range u.Variables() {
		wanted := slices.Contains(r.Names, v.Name) || r.Build && (v.Build || apps.IsPublic(v.Name)) || !r.Build && len(r.Names) == 0
		if !wanted || v.Source == apps.FromFile {
			continue
		}
		if v.Secret {
			if v.Value, err = d.readSecret(ctx, u, u.Setting(apps.KindEnv, v.Name)); err != nil {
				return nil, err
			}
		}
		out.Variables = append(out.Variables, v)
	}
	return out, nil
}

package settings

import (
	"context"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/apps/releases"
	"github.com/steppe-project/steppe/agent/server/security/identity"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/verdict"
)

func (d *draft) hasEnvSource() bool { return apps.EnvSourceOf(d.cron(apps.EnvSourceName)) != nil }

// addEnvSource makes a new cron job the app's env source.
func (d *draft) addEnvSource(ctx context.Context, u apps.Unit, job *model.Job, source apps.EnvSource) error {
	switch {
	case cronName(job) != apps.EnvSourceName:
		return invalid("the cron job of an env source has the name %s", apps.EnvSourceName)
	case d.cron(apps.EnvSourceName) != nil && !d.hasEnvSource():
		return conflict("%s has a cron job named %s: delete it, or add it under another name", d.app.App, apps.EnvSourceName)
	case u.Image() == "" || verdict.IsDatabase(u.Job):
		return invalid("an env source is for an app that runs in containers, and %s is none", u.Name())
	case source.Image != "" && !isImageName(source.Image):
		return invalid("%.80q is not the name of an image, such as hashicorp/vault:1.20", source.Image)
	case len(source.Audience) > maxNameBytes:
		return invalid("an audience has at most %d bytes", maxNameBytes)
	}
	if err := canHaveSecrets(ctx, u, u.SecretsPath(false)); err != nil {
		return err
	}
	if source.Image != "" { // a mistyped name must not replace a source that works
		if _, err := d.pull(ctx, source.Image, false); err != nil {
			return err
		}
	}
	source.Service = ""
	if len(d.app.Named) > 0 {
		source.Service = d.app.Label(u)
	}
	source.Equip(job)
	d.register(job)
	return nil
}

// callingSource returns the cron job of the env source whose run makes a call. It verifies the token itself, because access control may be off.
func (h *Handlers) callingSource(ctx context.Context) (*model.Job, error) {
	if _, err := h.ReadIndex(ctx); err != nil {
		return nil, err
	}
	snap := h.Store.Snapshot()
	refusal := model.Errorf(model.CodeDenied, "Permission denied: this needs a run of an app's present env source")
	who, err := identity.Verify(snap, rpc.CredentialOf(ctx).Secret, time.Now())
	if err != nil {
		return nil, refusal
	}
	run := snap.Alloc(who.ID)
	if run == nil || run.Terminal() || apps.EnvSourceOf(run.Job) == nil {
		return nil, refusal
	}
	cron := snap.Job(run.Namespace, run.Job.ParentID)
	if apps.EnvSourceOf(cron) == nil || cron.CreateIndex > run.CreateIndex {
		return nil, refusal
	}
	return cron, nil
}

// takeSourced makes one release of the values that an env source has printed, if any of them is new.
func (h *Handlers) takeSourced(ctx context.Context, r *msg.AppSourcedRequest) (*msg.AppChangeResponse, error) {
	cron, err := h.callingSource(ctx)
	if err != nil {
		return nil, err
	}
	if len(r.Values) == 0 {
		return nil, invalid("the command has printed no variable")
	}
	if err := checkSize(&apps.Change{Secrets: r.Values}); err != nil {
		return nil, err
	}
	ctx = rpc.AsLeader(ctx, apps.EnvSourceAuthor)
	app := apps.NameOf(cron)
	var last *draft
	out, err := h.commit(ctx, msg.WriteOptions{Namespace: cron.Namespace, NoWatch: true}, app, func(d *draft) error {
		last = d
		if err := d.open(app, ""); err != nil {
			return err
		}
		return d.applySourced(ctx, apps.EnvSourceOf(cron).Service, r.Values)
	})
	if model.CodeOf(err) == model.CodeConflict && releases.HistoryOf(h.Store.Snapshot(), cron.Namespace, app).Active() != nil {
		return nil, model.Errorf(model.CodeUnavailable, "%s", err.Error()) // the run tries again
	}
	if err != nil {
		return nil, err
	}
	last.buildAgain(ctx)
	out.Result = last.result
	return out, nil
}

func (d *draft) applySourced(ctx context.Context, service string, values map[string]string) error {
	d.intent.Sourced = true
	if service != "" {
		if err := d.app.Select(service); err != nil {
			return err
		}
	}
	units, err := d.services()
	if err != nil {
		return err
	}
	dropped := seq.Select(units[0].SourcedNames(), func(name string) bool {
		_, stays := values[name]
		return !stays
	})
	return d.applyChange(ctx, &apps.Change{Secrets: values, UnsetEnv: dropped})
}

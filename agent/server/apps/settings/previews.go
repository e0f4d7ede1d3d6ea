package settings

import (
	"cmp"
	"context"
	"slices"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

// inheritance is a setting that a preview gets.
type inheritance struct {
	*model.Setting
	from apps.Unit
}

// inheritances returns what a preview gets from its app: the variables for previews, and the settings without which its code would not run.
func (d *draft) inheritances() (list []inheritance) {
	parent := parentOf(d.snap, d.namespace, d.app.App)
	if lead, err := d.snap.Target(parent, d.app.App).Lead(); err == nil {
		needed := []string{
			apps.KindStart, apps.KindHealth, apps.KindPort, apps.KindStopTimeout, apps.KindVolume, apps.KindDisposable, apps.KindRelease, apps.KindUses,
		}
		for _, s := range lead.Settings() {
			if slices.Contains(needed, s.Kind) || s.Kind == apps.KindEnv && (s.Name == apps.EnvPort || apps.IsBuildSetting(s.Name)) && !s.Secret {
				list = append(list, inheritance{s, lead})
			}
		}
	}
	list = append(list, d.inheritedLogins(parent)...)
	if job := recordOf(d.snap, parent, d.app.App).Previews; job != nil {
		for _, s := range job.Settings {
			list = append(list, inheritance{s, apps.Units(job)[0]})
		}
	}
	return list
}

// inheritedLogins gives a preview's hosts the password of an app that is open nowhere.
func (d *draft) inheritedLogins(parent string) (list []inheritance) {
	app, err := d.snap.Target(parent, d.app.App).Lead()
	if err != nil || isOpen(d.snap, app) {
		return nil
	}
	login := seq.Find(slices.Values(app.Settings()), func(s *model.Setting) bool { return s.Kind == apps.KindLogin })
	if login == nil {
		return nil
	}
	closed, err := (&apps.Target{Jobs: seq.Map(d.app.Jobs, (*model.Job).Copy)}).Lead()
	if err != nil { // followParent refuses the preview for the same reason
		return []inheritance{{login, app}}
	}
	for _, host := range closed.Hosts() {
		if closed.SetRule(apps.KindLogin, host, app.Rule(apps.KindLogin, login.Name)) == nil { // otherwise its file has a password
			list = append(list, inheritance{closed.Setting(apps.KindLogin, host), closed})
		}
	}
	return list
}

// followParent brings what a preview has from its app up to date. What was set in the preview itself stays.
func (d *draft) followParent(ctx context.Context) error {
	if parentOf(d.snap, d.namespace, d.app.App) == "" {
		return nil
	}
	wanted := d.inheritances()
	for _, u := range apps.Units(d.app.Jobs...) {
		for _, s := range u.Settings() {
			if s.Inherited && !slices.ContainsFunc(wanted, func(w inheritance) bool { return w.Kind == s.Kind && w.Name == s.Name }) {
				d.secretsOf(u, false)
				u.Unset(s)
			}
		}
	}
	return d.inherit(ctx, wanted)
}

// inherit makes settings for a preview, except where it has its own.
func (d *draft) inherit(ctx context.Context, wanted []inheritance) error {
	if len(wanted) == 0 {
		return nil
	}
	all, err := d.services()
	if err != nil {
		return err
	}
	for _, w := range wanted {
		units := seq.Select(all, func(u apps.Unit) bool {
			return cmp.Or(u.Setting(w.Kind, w.Name), &model.Setting{Inherited: true}).Inherited && (isShared(w.Kind) || u == all[0])
		})
		if len(units) == 0 {
			continue
		}
		if err := d.take(ctx, units, w.from, w.Setting); err != nil {
			return model.Errorf(model.CodeOf(err), "the %s, which the preview gets from its app: %w", apps.Describe(w.Setting), err)
		}
		for _, u := range units {
			cmp.Or(u.Setting(w.Kind, w.Name), &model.Setting{}).Inherited = true
		}
	}
	return nil
}

// ProtectPreview releases a preview with its app's password, unless it has that. It needs no build, which could fail or take long.
func (h *Handlers) ProtectPreview(ctx context.Context, namespace, app string) error {
	look := &draft{snap: h.Store.Snapshot(), namespace: namespace}
	look.app = look.snap.Target(namespace, app)
	if len(look.missingLogins()) == 0 {
		return nil
	}
	_, err := h.commit(ctx, msg.WriteOptions{Namespace: namespace}, app, func(d *draft) error {
		if err := d.open(app, ""); err != nil {
			return err
		}
		d.intent.Guarded = false // a crash must not take the password back
		if err := d.inherit(ctx, d.missingLogins()); err != nil {
			return err
		}
		return d.release(ctx, "the password of its app")
	})
	return err
}

// missingLogins returns those of the inherited logins that a running preview lacks, or has with an earlier password.
func (d *draft) missingLogins() []inheritance {
	lead, err := d.app.Lead()
	if err != nil || lead.Job.Stop {
		return nil
	}
	return seq.Select(d.inheritedLogins(parentOf(d.snap, d.namespace, d.app.App)), func(w inheritance) bool {
		has := lead.Setting(w.Kind, w.Name)
		return (has == nil || has.Inherited) && lead.Rule(w.Kind, w.Name) != w.from.Rule(w.Kind, w.Name)
	})
}

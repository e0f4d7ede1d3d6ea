package settings

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

// This file passes settings on: from an app's record to its first jobs, and from its processes to a new one.

// isShared reports whether a kind of setting goes to all the services that run an app's image, and not only to the main one.
func isShared(kind string) bool {
	return slices.Contains([]string{apps.KindEnv, apps.KindVolume, apps.KindStopTimeout, apps.KindDisposable, apps.KindUses}, kind)
}

// markScope records whether a shared setting was made for one service alone.
func (d *draft) markScope(u apps.Unit, kind, name string) {
	if s := u.Setting(kind, name); s != nil {
		s.Own = len(d.app.Named) > 0
	}
}

// adopt copies a setting as it is.
func (d *draft) adopt(ctx context.Context, u, from apps.Unit, s *model.Setting) (err error) {
	if had := u.Setting(s.Kind, s.Name); had != nil && had.Secret {
		d.secretsOf(u, had.Database != "")
	}
	u.Adopt(from, s)
	if s.Secret {
		d.secretsOf(u, s.Database != "")[s.Name], err = d.storedSecret(ctx, from, s)
	}
	return err
}

// equipNewServices gives the app's shared settings to the services that are new, and run its image.
func (v *derivation) equipNewServices(ctx context.Context) error {
	lead, err := v.present.Lead()
	if err != nil { // the app is new, or has no settings as a whole
		return nil
	}
	successor, stays := apps.UnitOf(v.plain[lead.Job.ID], lead.Group.Name, lead.Task.Name)
	for _, u := range apps.Units(v.app.Jobs...) {
		_, existed := apps.UnitOf(v.stored(u.Job.ID), u.Group.Name, u.Task.Name)
		sameCode := u.Process() != "" && lead.Process() != "" || stays && u.Image() != "" && u.Image() == successor.Image()
		if existed || !sameCode {
			continue
		}
		for _, s := range seq.Select(lead.Settings(), func(s *model.Setting) bool { return isShared(s.Kind) }) {
			if err := v.share(ctx, u, lead, s); err != nil {
				return err
			}
		}
	}
	return nil
}

// share gives a new service the app's value of one of the lead's settings, unless its file has another.
func (v *derivation) share(ctx context.Context, u, lead apps.Unit, s *model.Setting) error {
	from := lead
	for _, other := range apps.Units(v.present.Jobs...) { // if the lead has its own value, another service may have the app's
		if theirs := other.Setting(s.Kind, s.Name); s.Own && theirs != nil && other.Image() == lead.Image() {
			from, s = other, theirs
		}
	}
	switch mounted := u.VolumeAt(s.Name); {
	case s.Own || u.Setting(s.Kind, s.Name) != nil || s.Database != "" && isStated(from, s.Database):
		return nil
	case s.Kind == apps.KindEnv && u.Process() == "" && u.HasVariable(s.Name) && s.File != "="+u.Task.Env[s.Name]:
		v.note("%s has the %s of its file, and not the one that was set for %s.", u.Name(), s.Name, v.app.App)
		return nil
	case s.Kind == apps.KindVolume && mounted != nil && !apps.IsImageVolume(mounted):
		return nil
	case s.Database != "":
		if _, err := v.engineOf(s.Database); err != nil {
			return err
		}
		seq.AddOnce(&v.intent.Gates, s.Database)
	}
	if err := v.adopt(ctx, u, from, s); err != nil {
		return err
	}
	u.Setting(s.Kind, s.Name).Inherited = s.Inherited
	return nil
}

// takeWaiting gives the app's first jobs the settings of its record.
func (d *draft) takeWaiting(ctx context.Context, from apps.Unit) error {
	units, err := d.services()
	if err != nil {
		return conflict("%s has settings for its main service, and its files have none: remove them (see steppe set %[1]s), "+
			"and make them for APP/SERVICE after the deploy", d.app.App)
	}
	// A domain may bring the port that the others need, and must not copy the rule of another that it never had.
	domains := seq.Select(from.Settings(), func(s *model.Setting) bool { return s.Kind == apps.KindDomain })
	others := seq.Select(from.Settings(), func(s *model.Setting) bool { return s.Kind != apps.KindDomain })
	for _, s := range slices.Concat(domains, others) {
		if err := d.take(ctx, units, from, s); err != nil {
			return model.Errorf(model.CodeOf(err), "the %s, which was set before the first release: %w", apps.Describe(s), err)
		}
	}
	if len(from.OpenHosts()) == 0 { // its author could not protect the names that come with the release
		needsCopy := len(openHosts(d.snap, units[0])) > 0
		for _, s := range seq.Select(others, func(s *model.Setting) bool { return apps.IsGuard(s.Kind) }) {
			if needsCopy {
				d.note("The app's other host names ask for the %s of %s too: see steppe domain list %s.", s.Kind, s.Name, d.app.App)
				units[0].KeepLogin(from, s.Name)
			}
		}
	}
	d.warnOfOpenHosts(units[0])
	if d.intent.Deploy == nil { // the files may have the app's name by chance
		d.note("%s gets what was set for the app %s: %s.", units[0].Name(), d.app.App,
			strings.Join(seq.Abridge(seq.Map(from.Settings(), apps.Describe), 10), ", "))
	}
	return nil
}

// take makes the setting of an unlike job for services, of which the first is the main one, with the checks of its command.
func (d *draft) take(ctx context.Context, units []apps.Unit, from apps.Unit, s *model.Setting) error {
	switch main := units[0]; {
	case s.Database != "": // its password may have changed
		engine, err := d.engineOf(s.Database)
		if err != nil {
			return err
		}
		return d.link(ctx, units, &apps.NewDatabase{Engine: engine, Name: s.Database}, map[string]string{s.Name: s.Part})
	case s.Kind == apps.KindVolume:
		return d.addVolume(ctx, units, s.Name)
	case s.Kind == apps.KindDomain:
		c := &apps.Change{AddDomains: []string{s.Name}}
		if s.PortGiven || len(main.HTTPPorts()) != 1 && from.Setting(apps.KindPort, "") != nil {
			c.DomainPort, _ = strconv.Atoi(s.Port) // it was written from a number
		}
		return d.domains(ctx, main, c)
	case apps.IsRule(s.Kind):
		return main.SetRule(s.Kind, d.written(main, s.Name), from.Rule(s.Kind, s.Name))
	case s.Kind == apps.KindStart:
		return d.setStart(main, from.Start())
	case s.Kind == apps.KindHealth:
		return d.setHealth(main, from.Health())
	case s.Kind == apps.KindPort:
		return d.setPort(main, from.Port())
	case s.Kind == apps.KindEnv && s.Name == apps.EnvPort:
		if err := d.beforeNewPort(main, from.Task.Env[s.Name]); err != nil {
			return err
		}
	case !isShared(s.Kind):
		units = units[:1]
	}
	for _, u := range units {
		if err := d.adopt(ctx, u, from, s); err != nil {
			return err
		}
	}
	return nil
}

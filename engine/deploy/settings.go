package deploy

import (
	"cmp"
	"context"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/api"
	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/engine/apply"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/acl"
	"github.com/steppe-project/steppe/model/apps"
)

// databaseSuffixes follow the app's name in that of its database, as with steppe db create.
var databaseSuffixes = map[string]string{"postgres": "-db", "mariadb": "-db", "valkey": "-cache"}

// value is the setting of an environment variable.
type value struct {
	text, database string
	secret         bool
}

// job reads a job, and returns nil if there is none.
func (r *run) job(ctx context.Context, id string) (*model.Job, error) {
	job, _, err := r.client.Jobs().Get(ctx, id, nil)
	if notFound(err) {
		return nil, nil
	}
	return job, err
}

// addSettings gives the main service its domains, and all services of its image their variables and databases.
func (r *run) addSettings(ctx context.Context, b *apply.Bundle) error {
	if r.code == nil && len(r.Domains)+len(r.Databases) == 0 {
		return nil
	}
	units := apps.Units(b.Parsed()...)
	main, err := (&apps.Target{Jobs: b.Parsed()}).Main()
	if err != nil && r.code != nil { // there are only workers
		main = units[0]
	} else if err != nil || len(b.Sources[convert.Kubernetes]) > 0 || main.Job.Namespace != r.namespace {
		return invalid("-domain and -db need one main service in this namespace, from Compose or job files: deploy without them, " +
			"and then name APP/SERVICE to steppe domain add or steppe db create")
	}
	app, _, err := r.client.Apps().Get(ctx, r.set.Name(), nil)
	if notFound(err) || model.CodeOf(err) == model.CodeInvalid || err == nil && app.Name != r.set.Name() { // only services of other apps have the name
		app, err = &apps.App{}, nil
	}
	if err != nil {
		return err
	}
	asked, err := r.askedValues(ctx, app)
	if err != nil {
		return err
	}
	for _, u := range seq.Select(units, func(u apps.Unit) bool { return u == main || u.Image() != "" && u.Image() == main.Image() }) {
		values, err := r.inherited(ctx, app, u)
		maps.Copy(values, asked)
		if err != nil {
			return err
		}
		if err := r.admit(ctx, u.Job.ID, values); err != nil {
			return err
		}
		if len(values) > 0 {
			r.set.Settle(u.Job, func() ([]*model.Variable, error) { return r.setValues(ctx, u, values) })
		}
	}
	for _, host := range r.Domains {
		r.set.Settle(main.Job, func() ([]*model.Variable, error) { return nil, main.AddDomain(host, 0) })
	}
	return nil
}

// askedValues returns the variables that the options ask for. It creates the databases of which the app has none.
func (r *run) askedValues(ctx context.Context, app *apps.App) (map[string]value, error) {
	values := map[string]value{}
	for name, text := range r.Env {
		if r.code != nil {
			values[name] = value{text: text, secret: name != portVariable && (r.fromFiles[name] != "" || apps.LooksSecret(name, text))}
		}
	}
	for _, text := range r.Databases {
		engine, version, _ := strings.Cut(text, ":")
		if slices.ContainsFunc(app.Databases, func(d apps.Database) bool { return d.Engine == engine && cmp.Or(version, d.Version) == d.Version }) {
			continue
		}
		if r.Spread.Rehearsing() {
			continue
		}
		if r.Spread != nil {
			r.warn("each region gets its own " + engine + " database, and their data is not shared")
		}
		d, err := r.database(ctx, &apps.NewDatabase{Engine: engine, Version: version, Name: NameFor(r.set.Name()) + databaseSuffixes[engine]})
		if err != nil {
			return nil, err
		}
		if _, given := values[d.Variable]; given {
			return nil, conflict("both -db and a variable give %s: leave one out. The database %s stays", d.Variable, d.Name)
		}
		login, err := r.variable(ctx, acl.JobVariables+"/"+d.Name)
		if err != nil {
			return nil, err
		}
		if login.Items["password"] == "" {
			return nil, conflict("the password of %s is gone: steppe undo var %s/%[1]s", d.Name, acl.JobVariables)
		}
		address := strings.Replace(d.URL, apps.PasswordMark, url.QueryEscape(login.Items["password"]), 1)
		values[d.Variable] = value{text: address, database: d.Name, secret: true}
		r.say("  %-9s %s, %s %s, as %s", "database", d.Name, d.Engine, d.Version, d.Variable)
		for _, warning := range d.Warnings {
			r.warn(d.Name + ": " + warning)
		}
	}
	return values, nil
}

// database creates a database, or returns the one that an earlier deploy of the app has left.
func (r *run) database(ctx context.Context, want *apps.NewDatabase) (*apps.Database, error) {
	all, _, err := r.client.Apps().Databases(ctx, nil)
	if err != nil {
		return nil, err
	}
	if d := seq.Find(slices.Values(all), func(d *apps.Database) bool { return d.Name == want.Name }); d != nil {
		if d.Engine != want.Engine || cmp.Or(want.Version, d.Version) != d.Version {
			return nil, conflict("the database %s is %s %s: for another, use steppe db create -name", d.Name, d.Engine, d.Version)
		}
		r.say("The database %s exists, and is used with its data.", d.Name)
		return d, nil
	}
	out, err := r.client.Apps().CreateDatabase(ctx, want, nil)
	if err != nil {
		return nil, err
	}
	for _, note := range out.Notes {
		r.say("%s", note)
	}
	return &out.Database, nil
}

// inherited returns the variables that were set for the app, if the unit is a process that is new in its Procfile.
func (r *run) inherited(ctx context.Context, app *apps.App, u apps.Unit) (map[string]value, error) {
	values := map[string]value{}
	if r.code == nil || len(app.Services) == 0 || slices.ContainsFunc(app.Services, func(s apps.Service) bool { return s.Job == u.Job.ID }) {
		return values, nil
	}
	main := app.Services[max(0, slices.IndexFunc(app.Services, func(s apps.Service) bool { return s.Main }))]
	job, err := r.job(ctx, main.Job)
	from, found := apps.UnitOf(job, main.Group, main.Task)
	if !found {
		return values, err
	}
	for _, v := range seq.Select(from.Variables(), func(v apps.Variable) bool { return v.Source != apps.FromFile }) {
		if v.Secret {
			stored, err := r.variable(ctx, from.SecretsPath(v.Source == apps.FromDatabase))
			if err != nil {
				return values, err
			}
			v.Value = stored.Items[v.Name]
		}
		values[v.Name] = value{text: v.Value, secret: v.Secret, database: from.Setting(apps.KindEnv, v.Name).Database}
	}
	return values, nil
}

// admit opens the network policies of databases to a job that need not exist yet, and has the release wait for them.
func (r *run) admit(ctx context.Context, id string, values map[string]value) error {
	for _, v := range values {
		if v.database == "" {
			continue
		}
		job, err := r.job(ctx, v.database)
		if err != nil {
			return err
		}
		if job == nil || job.Stop {
			return conflict("the database %s is stopped or deleted: start it, or use steppe db detach", v.database)
		}
		r.set.Await(job.ID)
		rules := cmp.Or(job.TaskGroups[0].NetworkPolicy, &model.NetworkPolicy{}).Inbound
		if rules == nil || slices.ContainsFunc(rules.Allow, func(rule *model.NetworkRule) bool { return rule.Job == id && rule.Namespace == "" }) {
			continue
		}
		rules.Allow = append(rules.Allow, &model.NetworkRule{Job: id})
		if _, err := r.client.Jobs().Register(ctx, job, &api.Register{EnforceIndex: true, JobModifyIndex: job.JobModifyIndex}); err != nil {
			return err
		}
	}
	return nil
}

// setValues adds to the settings that a unit has, and returns the variables with its secrets.
func (r *run) setValues(ctx context.Context, u apps.Unit, values map[string]value) (stored []*model.Variable, err error) {
	for _, name := range seq.SortedKeys(values) {
		v, before := values[name], *cmp.Or(u.Setting(apps.KindEnv, name), &model.Setting{})
		if v.database != before.Database && u.HasVariable(name) {
			return nil, conflict("%s has a %s, and another would cut it off from its data: see steppe db attach -variable, and steppe db detach",
				u.Name(), name)
		}
		if !v.secret && !before.Secret {
			u.SetEnv(name, v.text)
			continue
		}
		u.SetSecret(name, v.database)
		path := u.SecretsPath(v.database != "")
		into := seq.Find(slices.Values(stored), func(v *model.Variable) bool { return v.Path == path })
		if into == nil {
			if into, err = r.variable(ctx, path); err != nil {
				return nil, err
			}
			stored = append(stored, into)
		}
		into.Items[name] = v.text
	}
	u.WriteTemplate()
	return stored, nil
}

package deploy

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/api/convert"
	"github.com/steppe-project/steppe/engine/apply"
	"github.com/steppe-project/steppe/internal/dockerfile"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/builds"
)

// databaseSuffixes follow the app's name in that of its database, as with steppe db create.
var databaseSuffixes = map[string]string{"postgres": "-db", "mariadb": "-db", "valkey": "-cache"}

// app reads an app. One that does not exist has no name.
func (r *run) app(ctx context.Context, name string) (*apps.App, error) {
	app, _, err := r.client.Apps().Get(ctx, name, nil)
	if notFound(err) || model.CodeOf(err) == model.CodeInvalid || err == nil && app.Name != name { // only services of other apps have the name
		return &apps.App{}, nil
	}
	return app, err
}

// isSecret returns the mark of a variable that comes with the deploy.
func (r *run) isSecret(name string) bool {
	present := apps.Variable{Name: name}
	if i := slices.IndexFunc(r.web().Variables, func(v apps.Variable) bool { return v.Name == name }); i >= 0 {
		present = r.web().Variables[i]
	}
	return present.IsSecretWith(r.Env[name])
}

// mustEncrypt reports whether the deploy fails if a secret cannot be encrypted. The leader marks the other values by the same rule,
// and only warns if the token may not write secrets.
func (r *run) mustEncrypt(name string) bool {
	return r.isSecret(name) && (r.fromFiles[name] != "" || apps.LooksSecret(name, r.Env[name]))
}

// addSettings asks the release for the domains, variables and databases of the options. The leader adds them to the jobs.
func (r *run) addSettings(ctx context.Context, b *apply.Bundle) error {
	if r.code != nil {
		r.asked.Env, r.asked.Secrets = maps.Clone(r.Env), maps.Clone(r.Env)
		maps.DeleteFunc(r.asked.Env, func(name, _ string) bool { return r.mustEncrypt(name) })
		maps.DeleteFunc(r.asked.Secrets, func(name, _ string) bool { return !r.mustEncrypt(name) })
	}
	if len(r.Domains)+len(r.databases) == 0 {
		return nil
	}
	if err := r.checkMainService(b); err != nil {
		return err
	}
	r.asked.Domains, r.asked.Databases = r.Domains, map[string]apps.Attachment{}
	app, err := r.app(ctx, r.set.Name())
	if err != nil {
		return err
	}
	for _, want := range r.databases {
		if err := r.addDatabase(ctx, app, want); err != nil {
			return err
		}
	}
	return nil
}

// checkMainService refuses domains and databases for files that leave open which service gets them.
func (r *run) checkMainService(b *apply.Bundle) error {
	if len(r.Domains)+len(r.databases) == 0 {
		return nil
	}
	main, err := (&apps.Target{Jobs: b.Parsed()}).Lead()
	if err != nil || len(b.Sources[convert.Kubernetes]) > 0 || main.Job.Namespace != r.namespace {
		return invalid("-domain and -db need one main service in this namespace, from Compose or job files: deploy without them, " +
			"and then name APP/SERVICE to steppe domain add or steppe db create")
	}
	return nil
}

// addDatabase creates a database unless the app has one of the kind, and has the release attach it.
func (r *run) addDatabase(ctx context.Context, app *apps.App, want apps.NewDatabase) error {
	for _, d := range app.Databases {
		if d.Engine == want.Engine && cmp.Or(want.Version, d.Version) == d.Version {
			if want.Attachment != (apps.Attachment{}) {
				r.asked.Databases[d.Name] = want.Attachment
			}
			return nil
		}
	}
	if r.Spread.Rehearsing() {
		return nil
	}
	if r.Spread != nil {
		r.warn("each region gets its own " + want.Engine + " database, and their data is not shared")
	}
	d, err := r.database(ctx, &apps.NewDatabase{Engine: want.Engine, Version: want.Version, Name: NameFor(r.set.Name()) + databaseSuffixes[want.Engine]})
	if err != nil {
		return err
	}
	variable := cmp.Or(want.Variable, d.Variable)
	if _, given := r.Env[variable]; given && r.code != nil {
		return conflict("both -db and a variable give %s: leave one out. The database %s stays", variable, d.Name)
	}
	r.asked.Databases[d.Name] = want.Attachment
	r.say("  %-9s %s, %s %s, as %s", "database", d.Name, d.Engine, d.Version, variable)
	for _, warning := range d.Warnings {
		r.warn(d.Name + ": " + warning)
	}
	return nil
}

// addBuildVariables gives the build of source code the app's public and marked variables, and those that its Dockerfile declares.
func (r *run) addBuildVariables(ctx context.Context) (err error) {
	in := &r.Build.Input
	if r.code.Buildpacks != nil {
		r.asked.BuildArgs = r.buildpackVariables()
	} else if r.asked.BuildArgs, err = dockerfile.Arguments(r.code.Dockerfile, dockerfile.Options{Name: r.code.File, Target: in.Target}); err != nil {
		return err
	}
	all := map[string]builds.Variable{}
	for name, value := range r.code.App.Platform.Env {
		if apps.IsPublic(name) || slices.Contains(r.asked.BuildArgs, name) {
			all[name] = builds.Variable{Name: name, Value: value, Always: apps.IsPublic(name)}
		}
	}
	if r.before.Name != "" && (r.before.Waiting || r.before.Services[0].Process != "") {
		stored, err := r.client.Apps().BuildValues(ctx, r.Name, r.asked.BuildArgs, nil)
		if err != nil {
			return fmt.Errorf("the variables for the build: %w", err)
		}
		for _, v := range stored {
			all[v.Name] = builds.Variable{Name: v.Name, Value: v.Value, Always: v.Build || apps.IsPublic(v.Name), Secret: v.Secret}
		}
	}
	for name, value := range r.Env {
		if v, stored := all[name]; stored || apps.IsPublic(name) || slices.Contains(r.asked.BuildArgs, name) {
			all[name] = builds.Variable{Name: name, Value: value, Always: v.Always || apps.IsPublic(name), Secret: v.Secret || r.isSecret(name)}
		}
	}
	names := seq.SortedKeys(all)
	in.Variables = seq.Map(names, func(name string) builds.Variable { return all[name] })
	if len(names) > 0 {
		r.say("  %-9s gets %s", "build", strings.Join(seq.Abridge(names, 10), ", "))
	}
	return nil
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
		if r.preview {
			r.say("Using the preview's own database %s, which is separate from the app's.", d.Name)
		} else {
			r.say("Using the existing database %s, which keeps its data.", d.Name)
		}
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

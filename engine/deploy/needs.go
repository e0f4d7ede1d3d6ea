package deploy

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/apps"
)

// This file gives source code what its framework, and its file for another platform, ask for. Databases, volumes and settings are
// made only for a new app: later, a new key would lock its users out, and what its owner has removed would come back.

// otherDatabase are the variables that show an app to have a database of its own choice.
var otherDatabase = []string{
	"DATABASE_URL", "DB_URL", "DB_HOST", "DB_CONNECTION", "PGHOST", "DATABASE_HOST", "POSTGRES_HOST", "MYSQL_HOST",
	"JDBC_DATABASE_URL", "SPRING_DATASOURCE_URL",
}

const (
	valkey     = "valkey"
	maxLeftOut = 20
)

func (r *run) isNew() bool { return r.before.Name == "" || r.before.Waiting }

// value returns a variable of the options or of the app. That of a stored secret is empty.
func (r *run) value(name string) (text string, found bool) {
	if text, found = r.Env[name]; found {
		return text, true
	}
	for _, v := range slices.Concat(r.inherited, r.web().Variables) {
		if v.Name == name && v.Source != apps.FromFile {
			return v.Value, true
		}
	}
	return "", false
}

func (r *run) has(name string) bool {
	_, found := r.value(name)
	return found
}

// inherit looks up those of some variables that a preview is about to get from its app.
func (r *run) inherit(ctx context.Context, names ...string) error {
	if !r.preview || r.before.Name == "" || !r.before.Waiting && r.web().Process == "" || len(names) == 0 {
		return nil
	}
	found, err := r.client.Apps().BuildValues(ctx, r.before.Name, names, nil)
	r.inherited = append(r.inherited, found...)
	return err
}

// meetNeeds completes the options before the build, or refuses an app that could not work.
func (r *run) meetNeeds(ctx context.Context) error {
	app := r.code.App
	for _, text := range seq.Abridge(app.Platform.LeftOut, maxLeftOut) {
		r.say("  %-9s %s", "left out", text)
	}
	in := &r.Build.Input
	in.Target = cmp.Or(in.Target, app.Platform.Target)
	if len(app.Platform.BuildArgs) > 0 && r.code.Detected == nil {
		args := maps.Clone(app.Platform.BuildArgs)
		maps.DeleteFunc(args, func(name, _ string) bool { return r.has(name) })
		maps.Copy(args, in.Args)
		in.Args = args
	}
	if r.isNew() {
		if err := r.equip(ctx); err != nil {
			return err
		}
	} else if missing := r.missing(slices.Concat(app.Platform.Generated, app.Platform.Required)); missing != "" {
		r.say("Warning: %s asks for %s, which the app lacks: see steppe env set", app.Platform.File, missing)
	}
	r.noteSQLite()
	r.chooseMigration()
	return nil
}

// noteSQLite tells of the other choice, before a release ties the app to the node of its SQLite file.
func (r *run) noteSQLite() {
	const note = "It seems to keep data in SQLite, which its next release moves into a volume on one node. %s"
	switch app := r.code.App; {
	case !app.UsesSQLite || len(r.web().Volumes)+len(r.asked.Volumes) > 0:
	case app.OnlySQLite && !r.has("DB_HOST"):
		r.say(note, "For PostgreSQL, its code would have to use DATABASE_URL.")
	case !r.hasDatabase(apps.NewDatabase{}):
		r.say(note, "For PostgreSQL, add -db.")
	}
}

func (r *run) missing(names []string) string {
	return strings.Join(seq.Abridge(slices.DeleteFunc(slices.Clone(names), r.has), 10), ", ")
}

// equip gives a new app its databases, volumes, keys and variables.
func (r *run) equip(ctx context.Context) error {
	app := r.code.App
	secrets := slices.Concat(app.Secrets, app.Platform.Generated)
	names := seq.Map(slices.Concat(secrets, app.Variables), func(text string) string { return strings.Split(text, "=")[0] })
	if err := r.inherit(ctx, slices.Concat(names, otherDatabase)...); err != nil {
		return err
	}
	for _, d := range app.Platform.Databases {
		want := apps.NewDatabase{Engine: d.Engine, Attachment: apps.Attachment{Variable: d.Variable, Parts: d.Parts}}
		if !r.supply(want) {
			r.databases = append(r.databases, want)
		}
	}
	if err := r.checkNeeds(); err != nil && !r.Force && !r.preview {
		return err
	}
	r.asked.Volumes = slices.Concat(r.Volumes, app.Platform.Volumes)
	for _, text := range app.Variables {
		if name, value, _ := strings.Cut(text, "="); !r.has(name) && app.Platform.Env[name] == "" {
			r.Env[name] = value
			r.say("  %-9s %s, which its code looks for", "variable", text)
		}
	}
	for _, text := range secrets {
		name, format, _ := strings.Cut(text, "=")
		r.generateKey(name, format)
	}
	return nil
}

func (r *run) generateKey(name, format string) {
	switch {
	case r.has(name) || r.code.App.Platform.Env[name] != "":
		return
	case name == "SECRET_KEY_BASE" && r.has("RAILS_MASTER_KEY"): // its credentials have one
		return
	case r.Spread != nil:
		r.say("Warning: %s is not generated, because all regions need the same: give it with -e", name)
		return
	case format == "base64":
		r.Env[name] = "base64:" + generate("SERVICE_REALBASE64_32")
	default:
		r.Env[name] = generate("SERVICE_HEX_64")
	}
	r.fromFiles[name] = r.Env[name] // so that it is never stored as text
	r.say("  %-9s %s. If the app's data or sessions come from elsewhere, set the key that it had there", "generated", name)
}

func variableOf(d apps.NewDatabase) string { return cmp.Or(d.Variable, apps.UsualVariable(d.Engine)) }

// coming returns the index of the SQL database, or of the cache, that this deploy brings, or -1.
func (r *run) coming(like apps.NewDatabase) int {
	return slices.IndexFunc(r.databases, func(d apps.NewDatabase) bool { return (d.Engine == valkey) == (like.Engine == valkey) })
}

// hasDatabase reports whether the app has a database of this sort, or is about to get one.
func (r *run) hasDatabase(want apps.NewDatabase) bool {
	return r.coming(want) >= 0 || r.has(variableOf(want)) || want.Engine != valkey && slices.ContainsFunc(otherDatabase, r.has)
}

// supply gives a database of -db the variables that the code reads, and reports whether the app has what it wants.
func (r *run) supply(want apps.NewDatabase) bool {
	if i := r.coming(want); i >= 0 {
		r.databases[i].Attachment = cmp.Or(r.databases[i].Attachment, want.Attachment)
	}
	return r.hasDatabase(want)
}

// checkNeeds names all that a new app lacks, so that its second deploy works.
func (r *run) checkNeeds() error {
	app := r.code.App
	var lacks []string
	required := app.Platform.Required
	if want, err := apps.ParseDatabase(app.Database); err == nil && app.Database != "" && !r.supply(want) {
		own := variableOf(want) + "=URL"
		if want.Parts {
			own = "PGHOST=HOST and its like"
		}
		lacks = append(lacks, fmt.Sprintf("It needs a database: add -db %s, or -e %s for one of your own.", want.Engine, own))
	}
	for _, d := range r.databases {
		required = seq.Select(required, func(name string) bool { return name != variableOf(d) })
	}
	if missing := r.missing(required); missing != "" {
		lacks = append(lacks, fmt.Sprintf("%s asks for %s: add -e NAME=VALUE for each, if need be with an empty value.", app.Platform.File, missing))
	}
	hosts := slices.Concat(r.Domains, seq.Map(r.web().Domains, func(d apps.Domain) string { return d.Host }), []string{r.host(r.Name)})
	answers := func(allowed string) bool {
		return slices.ContainsFunc(hosts, func(host string) bool {
			return host == allowed || allowed[0] == '.' && strings.HasSuffix("."+host, allowed)
		})
	}
	if len(app.Hosts) > 0 && !slices.ContainsFunc(app.Hosts, answers) {
		lacks = append(lacks, fmt.Sprintf("Its code answers only for %s: add %s there, or give -domain with a host that it allows.",
			strings.Join(seq.Abridge(app.Hosts, 5), ", "), hosts[0]))
	}
	if len(lacks) > 0 {
		return invalid("%s would not work yet. %s", r.Name, strings.Join(lacks, " "))
	}
	return nil
}

// chooseMigration gives the framework's release command to an app that gets a database, and to one that has had it since. A
// database from elsewhere is not migrated unasked.
func (r *run) chooseMigration() {
	app := r.code.App
	had := slices.ContainsFunc(r.before.Databases, func(d apps.Database) bool { return d.Engine != valkey })
	gets := slices.ContainsFunc(r.databases, func(d apps.NewDatabase) bool { return d.Engine != valkey })
	switch {
	case app.Migration == "" || app.Processes[release] != "":
	case r.web().ReleaseCommand == app.Migration:
		app.Processes[release] = app.Migration
	case slices.Contains(r.web().Set, apps.KindRelease):
	case gets && !had || had && r.isNew():
		app.Processes[release] = app.Migration
		r.say("  %-9s %s", "release", app.Migration)
	case had || slices.ContainsFunc(otherDatabase, r.has):
		r.say("No migration runs. To have one before each release: steppe set %s -release '%s'", r.Name, app.Migration)
	}
}

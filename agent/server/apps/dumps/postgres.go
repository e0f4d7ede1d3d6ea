package dumps

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"

	"github.com/steppe-project/steppe/agent/server/apps/dumps/dumpfile"
	"github.com/steppe-project/steppe/agent/server/nodes/remoteexec"
	pg "github.com/steppe-project/steppe/internal/postgres"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

// postgresLogin enters template1, because every other database may have to be renamed.
var postgresLogin = `export PGUSER=postgres PGDATABASE=template1 PGPASSWORD="$POSTGRES_PASSWORD" PGAPPNAME='steppe db restore'
` + pg.ExportSettings("synchronous_commit=on") + pg.FindHost

const psql = `exec psql -XqAt -v ON_ERROR_STOP=1 -v VERBOSITY=terse`

// loadPrefix begins the names of the databases that a dump is loaded into.
const loadPrefix = "steppe_load_"

var postgres = engine{
	prepare: preparePostgres, store: storePostgres, load: loadPostgres, check: checkPostgres, clean: cleanPostgres, review: reviewPostgres,
	keeper: renaming{}, ready: postgresLogin + psql + ` -c ''`,
}

func literal(s string) string {
	return "E'" + strings.NewReplacer(`\`, `\\`, `'`, `''`).Replace(s) + "'"
}

func identifier(s string) string { return `"` + strings.ReplaceAll(s, `"`, `""`) + `"` }

// sql runs a script of psql, and returns its rows.
func (r *restore) sql(ctx context.Context, format string, args ...any) ([]string, error) {
	rows, err := r.lines(ctx, command{script: postgresLogin + psql, in: remoteexec.Text(fmt.Sprintf(format, args...))})
	return rows, r.ifDisconnected(err)
}

// connect returns the command of psql that enters a database, whatever characters its name has.
func connect(name string) string {
	value := strings.NewReplacer(`\`, `\\`, `'`, `\'`).Replace(name)
	argument := strings.NewReplacer(`\`, `\\`, `'`, `''`, "\n", `\n`, "\r", `\r`).Replace("dbname='" + value + "'")
	return `\connect -reuse-previous=on '` + argument + `'`
}

// canEnter reports whether a database exists and admits connections.
func (r *restore) canEnter(ctx context.Context, name string) (bool, error) {
	found, err := r.sql(ctx, `SELECT 1 FROM pg_database WHERE datname = %s AND datallowconn`, literal(name))
	return len(found) > 0, err
}

// ifDisconnected makes a step wait if psql has lost its connection.
func (r *restore) ifDisconnected(err error) error {
	var exit *remoteexec.ExitError
	if errors.As(err, &exit) && exit.Code == 2 {
		return r.away(err)
	}
	return err
}

func (r *restore) scratch(d dumpfile.Database) string {
	return fmt.Sprint(r.scratchPrefix(), d.Number)
}

func (r *restore) scratchPrefix() string { return loadPrefix + r.tag() + "_" }

// preparePostgres refuses replication, which would stay with the earlier data. A slot there would keep the server's log for ever.
func preparePostgres(ctx context.Context, r *restore) error {
	found, err := r.sql(ctx, `SELECT 'the replication slot ' || slot_name FROM pg_replication_slots WHERE database IS NOT NULL
		UNION ALL SELECT 'the subscription ' || subname FROM pg_subscription`)
	if err == nil && len(found) > 0 {
		return model.Errorf(model.CodeConflict, "%s has %s, which cannot follow other data: drop that first, in steppe db shell -admin %s",
			r.job.ID, strings.Join(found, " and "), r.here())
	}
	return err
}

func (r *restore) rewriter() *dumpfile.Postgres {
	p := &dumpfile.Postgres{}
	p.User, p.Database = apps.LoginOf(r.job)
	return p
}

func storePostgres(ctx context.Context, r *restore, file *dumpfile.File) error {
	r.Archive = file.Archive
	if file.Archive {
		return storeUnchanged(ctx, r, file)
	}
	return r.storeRewritten(ctx, r.rewriter(), file)
}

func (r *restore) storeRewritten(ctx context.Context, p *dumpfile.Postgres, file *dumpfile.File) error {
	if err := r.writeDump(ctx, func(w io.Writer) error { return p.Rewrite(w, file.Reader) }); err != nil {
		return err
	}
	return r.plan(ctx, p)
}

// plan decides what the names of a dump that has been read stand for.
func (r *restore) plan(ctx context.Context, p *dumpfile.Postgres) error {
	roles, err := r.sql(ctx, `SELECT rolname FROM pg_roles`)
	if err != nil {
		return err
	}
	if r.Plan, err = p.Plan(setOf(roles)); err != nil {
		return err
	}
	if err := r.write(ctx, "names.sql", remoteexec.Text(r.Plan.Variables(r.scratchPrefix()))); err != nil {
		return err
	}
	if err := r.write(ctx, "shared.sql", remoteexec.Text(p.Shared.String())); err != nil {
		return err
	}
	notes := r.Plan.Notes
	r.Plan.Notes = nil
	return r.op.SayAll(ctx, notes...)
}

// readArchive has pg_restore turn all of an archive but its rows into SQL, which is rewritten like any other. The rows never leave the node.
func (r *restore) readArchive(ctx context.Context) error {
	if err := r.run(ctx, command{script: `exec pg_restore --create --list --file "$work/list" "$work/dump"`}); err != nil {
		return fmt.Errorf("%w. It is not a complete dump, or this version cannot read it. "+
			"With the version that has made it, pg_restore --file=SQL FILE makes SQL", err)
	}
	const split = `rows='^[0-9]*; [0-9]* [0-9]* (TABLE DATA|BLOBS) '
grep -aE "$rows" "$work/list" >"$work/rows" || [ $? = 1 ]
exec grep -avE "$rows" "$work/list" >"$work/schema"`
	if err := r.run(ctx, command{script: split}); err != nil {
		return err
	}
	p := r.rewriter()
	if err := r.convert(ctx, p, "before.sql", "--create", "--section=pre-data", "--section=data"); err != nil {
		return err
	}
	if err := r.convert(ctx, p, "after.sql", "--section=post-data"); err != nil {
		return err
	}
	if err := r.plan(ctx, p); err != nil {
		return err
	}
	return r.save(ctx)
}

// convert writes the rewritten SQL of a part of an archive into a file.
func (r *restore) convert(ctx context.Context, p *dumpfile.Postgres, file string, options ...string) error {
	ctx, cancel := context.WithCancel(ctx)
	in, out := io.Pipe()
	var reading sync.WaitGroup
	defer reading.Wait()
	defer in.Close()
	defer cancel()
	reading.Go(func() {
		out.CloseWithError(r.run(ctx, command{script: `exec pg_restore --use-list "$work/schema" --file - "$@" "$work/dump"`, args: options, out: out}))
	})
	return r.write(ctx, file, func(w io.Writer) error { return p.Rewrite(w, bufio.NewReaderSize(in, remoteexec.PartBytes)) })
}

func loadPostgres(ctx context.Context, r *restore) error {
	if r.Plan == nil {
		if err := r.readArchive(ctx); err != nil {
			return err
		}
	}
	if err := r.dropDatabases(ctx, loadPrefix); err != nil {
		return err
	}
	if err := r.createRoles(ctx); err != nil {
		return err
	}
	for _, d := range r.Plan.Databases {
		if err := r.createDatabase(ctx, d); err != nil {
			return err
		}
	}
	if err := r.keepExtensions(ctx); err != nil {
		return err
	}
	// The commits of the load need not wait for the disk, because the last one below does.
	unhurried := postgresLogin + `PGOPTIONS="$PGOPTIONS -c synchronous_commit=off -c search_path=public"; cd "$work"; `
	script := unhurried + psql + ` -o /dev/null -f names.sql "$@"`
	commands := []command{{script: script, args: []string{"-f", "dump"}}}
	if r.Archive {
		rows := command{script: unhurried + `[ ! -s rows ] || exec pg_restore --exit-on-error --no-owner --no-privileges --use-list rows --dbname "$1" dump`}
		rows.args = []string{r.scratch(r.Plan.Databases[0])}
		commands = []command{
			{script: script, args: []string{"-f", "before.sql"}}, rows,
			{script: script, args: []string{"-f", "after.sql"}},
		}
	}
	for _, cmd := range commands {
		if err := r.run(ctx, cmd); err != nil {
			if away := r.awaitServer(ctx); away != nil { // pg_restore ends alike after every error
				return away
			}
			return r.ifDisconnected(r.withHint(withoutValues(err)))
		}
	}
	for _, d := range r.Plan.Databases {
		if _, err := r.sql(ctx, handOver, r.scratch(d), dumpfile.Loader, literal(d.Owner), identifier(d.Owner)); err != nil {
			return err
		}
		if err := r.resumeTimescale(ctx, d); err != nil {
			return err
		}
	}
	_, err := r.sql(ctx, "DROP ROLE %s", dumpfile.Loader)
	return err
}

// handOver gives what has no owner in the dump to that of its database. Tables go one by one, because one transaction cannot lock
// thousands, and the role of a replica keeps event triggers from firing for each.
const handOver = `\connect %s
SET synchronous_commit = off; SET session_replication_role = replica;
SELECT format('ALTER TABLE %%s OWNER TO %%I', oid::regclass, %[3]s) FROM pg_class
	WHERE relowner = '%[2]s'::regrole AND relkind IN ('r', 'p', 'v', 'm', 'f') \gexec
REASSIGN OWNED BY %[2]s TO %[4]s; ANALYZE;
` + dumpfile.TakePathBack

// createRoles makes the roles that a dump needs. They get their attributes with the swap.
func (r *restore) createRoles(ctx context.Context) error {
	var b strings.Builder
	fmt.Fprintf(&b, "DROP ROLE IF EXISTS %s; CREATE ROLE %[1]s SUPERUSER;\n", dumpfile.Loader)
	for _, role := range r.Plan.Roles {
		if role.New {
			fmt.Fprintf(&b, "SELECT format('CREATE ROLE %%I', %s) WHERE NOT EXISTS (SELECT FROM pg_roles WHERE rolname = %[1]s) \\gexec\n", literal(role.Name))
		}
	}
	_, err := r.sql(ctx, "%s", b.String())
	return err
}

// createDatabase makes a database that only superusers can enter.
func (r *restore) createDatabase(ctx context.Context, d dumpfile.Database) error {
	const create = "CREATE DATABASE %s TEMPLATE template0 CONNECTION LIMIT 0 OWNER %s %s"
	_, err := r.sql(ctx, create, r.scratch(d), identifier(d.Owner), d.Options)
	if errors.As(err, new(*remoteexec.ExitError)) && d.Options != "" {
		refusal := err
		if _, err = r.sql(ctx, create, r.scratch(d), identifier(d.Owner), ""); err == nil && d.Name != "" {
			err = r.op.Say(ctx, "The database %s gets this server's encoding and locale, so it may sort differently. "+
				"The dump has %s, but: %v", d.Name, d.Options, refusal)
		}
	}
	if err != nil || d.Name == "" {
		return err
	}
	_, err = r.sql(ctx, "ALTER DATABASE %s SET %s = %s", r.scratch(d), nameSetting, literal(d.Name))
	return err
}

func checkPostgres(ctx context.Context, r *restore) (string, error) {
	// Something is then always set aside, by which a repeated swap knows that it has happened.
	const create = `SELECT format('CREATE DATABASE %%I TEMPLATE template0', %s) WHERE NOT EXISTS (SELECT FROM pg_database WHERE datname = %[1]s) \gexec`
	if _, err := r.sql(ctx, create, literal(r.Plan.Databases[0].Name)); err != nil {
		return "", err
	}
	if err := r.checkPolicies(ctx); err != nil {
		return "", err
	}
	if err := r.findOwnSchemas(ctx); err != nil {
		return "", err
	}
	var parts, names []string
	for _, d := range r.Plan.Databases {
		if d.Name == "" {
			continue
		}
		if err := r.disableEventTriggers(ctx, d); err != nil {
			return "", err
		}
		tables, err := r.sql(ctx, "\\connect %s\nSELECT count(*) FROM pg_stat_user_tables", r.scratch(d))
		if err != nil {
			return "", err
		}
		parts, names = append(parts, fmt.Sprintf("tables in %s: %s", d.Name, strings.Join(tables, ""))), append(names, d.Name)
	}
	others, err := r.sql(ctx, `SELECT datname FROM pg_database WHERE NOT datistemplate AND datname !~ '^(postgres$|%s|%s)' ORDER BY 1`,
		loadPrefix, earlierPrefix)
	others = slices.DeleteFunc(others, func(name string) bool { return slices.Contains(names, name) })
	if err == nil && len(others) > 0 {
		err = r.op.Say(ctx, "These databases are not in the dump, and stay as they are: %s.", strings.Join(others, ", "))
	}
	return strings.Join(parts, ", "), err
}

func cleanPostgres(ctx context.Context, r *restore) error {
	if err := r.dropDatabases(ctx, loadPrefix); err != nil {
		return err
	}
	drop := "DROP ROLE IF EXISTS " + dumpfile.Loader
	if r.Plan != nil && r.op.Step != "finish" {
		for _, role := range r.Plan.Roles {
			if role.New {
				drop += ", " + identifier(role.Name)
			}
		}
	}
	if _, err := r.sql(ctx, "%s", drop); err != nil || r.Upgrade != nil { // an upgrade has yet to compare its copy
		return err
	}
	return r.startTimescaleJobs(ctx)
}

// dropDatabases drops those whose names begin with a prefix, which also ends a load that still runs in them.
func (r *restore) dropDatabases(ctx context.Context, prefix string) error {
	_, err := r.sql(ctx, `SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE strpos(datname, %s) = 1;
		SELECT format('ALTER DATABASE %%I IS_TEMPLATE false', datname) FROM pg_database WHERE strpos(datname, %[1]s) = 1 AND datistemplate \gexec
		SELECT format('DROP DATABASE %%I', datname) FROM pg_database WHERE strpos(datname, %[1]s) = 1 \gexec`, literal(prefix))
	return err
}

package dumps

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model/apps"
)

// asker runs a script of psql in a server, and returns its rows.
type asker func(ctx context.Context, script string) ([]string, error)

// within returns the asker for a database of the restore's own server.
func (r *restore) within(database string) asker {
	return func(ctx context.Context, script string) ([]string, error) {
		return r.sql(ctx, "%s\n%s", connect(database), script)
	}
}

// census describes the content of databases, by the names of their objects.
type census map[string]tally

// tally describes one object. A copy must have the same Value. Mark changes when rows are updated, and means nothing in another server.
type tally struct{ Value, Mark string }

// countObjects follows exclusion.variables. It leaves out what a load makes anew: the rows of materialized views, and what belongs to extensions.
const countObjects = `SET statement_timeout = 0; SET search_path = pg_catalog;
SELECT 'SET row_security = off' FROM pg_settings WHERE name = 'row_security' \gexec
SELECT format(CASE relkind
		WHEN 'S' THEN $$SELECT json_build_array('the sequence ' || %L,
			'the next value ' || CASE WHEN is_called THEN 'after ' ELSE '' END || last_value) FROM %s$$
		ELSE $$SELECT json_build_array('the table ' || %L, count(*) || ' rows', sum(xmin::text::bigint)::text) FROM ONLY %s$$ END,
		nspname || '.' || relname, c.oid::regclass)
	FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
	WHERE relkind IN ('r', 'S') AND relpersistence <> 't' AND nspname NOT IN ('pg_catalog', 'information_schema') AND nspname <> ALL (:'schemas')
	AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = 'pg_class'::regclass AND objid = c.oid AND deptype = 'e') \gexec
SELECT json_build_array('the large objects', count(*) || ' objects', sum(xmin::text::bigint)::text) FROM pg_largeobject_metadata;
SELECT $$SELECT json_build_array('the content of large objects', 'any', sum(xmin::text::bigint)::text) FROM pg_largeobject$$
	WHERE has_table_privilege('pg_largeobject', 'SELECT') \gexec
SELECT json_build_array('the extension ' || extname, 'it') FROM pg_extension WHERE extname <> ALL (:'extensions');
`

// countRoles leaves out the roles that belong to a server, and not to its data.
const countRoles = `SELECT json_build_array('the role ' || rolname,
		'the attributes ' || ROW(rolsuper, rolinherit, rolcreaterole, rolcreatedb, rolcanlogin, rolreplication, rolbypassrls, rolconnlimit))
	FROM pg_roles WHERE rolname !~ '^(pg_|steppe_|postgres$)'`

// add runs a script whose rows have a name, a value and perhaps a mark. The suffix follows each name.
func (c census) add(ctx context.Context, ask asker, script, suffix string) error {
	rows, err := ask(ctx, script)
	if err != nil {
		return err
	}
	for _, row := range rows {
		var fields [3]string
		if err := json.Unmarshal([]byte(row), &fields); err != nil {
			return fmt.Errorf("cannot read the server's list of its tables: %w", err)
		}
		c[fields[0]+suffix] = tally{fields[1], fields[2]}
	}
	return nil
}

// ownDatabases is the condition for the databases that an upgrade copies.
const ownDatabases = `datallowconn AND datname !~ '^(template[01]$|` + loadPrefix + `)'`

// countServer takes the census of a whole server. In it, the apps' database has the name that it has in the server of another restore.
func (r *restore) countServer(ctx context.Context, like *restore) (census, error) {
	all := census{}
	_, own := apps.LoginOf(r.job)
	_, alias := apps.LoginOf(like.job)
	err := r.eachDatabase(ctx, func(name string) error {
		label := name
		if name == own {
			label = alias
		}
		return all.add(ctx, r.within(name), exclusion{}.variables()+countObjects, " in "+label)
	})
	if err != nil {
		return nil, err
	}
	return all, all.add(ctx, r.within("template1"), countRoles, "")
}

func (r *restore) eachDatabase(ctx context.Context, do func(name string) error) error {
	names, err := r.sql(ctx, `SELECT datname FROM pg_database WHERE %s ORDER BY 1`, ownDatabases)
	for _, name := range names {
		if err := do(name); err != nil {
			return err
		}
	}
	return err
}

// digest stands for a census in an operation's record, which must stay small.
func (c census) digest() string {
	sum := sha256.New()
	for _, name := range seq.SortedKeys(c) {
		fmt.Fprintf(sum, "%q %q\n", name, c[name])
	}
	return fmt.Sprintf("%x", sum.Sum(nil))
}

// differences says what a copy lacks of the original, or returns "".
func (c census) differences(copied census) string {
	var found []string
	for _, name := range seq.SortedKeys(c) {
		switch has, exists := copied[name]; {
		case !exists:
			found = append(found, "the copy lacks "+name)
		case has.Value != c[name].Value:
			found = append(found, fmt.Sprintf("%s has %s, and its copy %s", name, c[name].Value, has.Value))
		}
	}
	return strings.Join(seq.Abridge(found, 5), "; ")
}

// compare fails unless the original still has the census from before its dump, and the copy has all of that.
func (r *restore) compare(ctx context.Context, original, copied census, remedy string) error {
	switch differences := original.differences(copied); {
	case original.digest() != r.Census && differences == "":
		return fmt.Errorf("the original was written to during the copy, so the copy is not used. %s", remedy)
	case original.digest() != r.Census:
		return fmt.Errorf("the original was written to during the copy, so the copy is not used: %s. %s", differences, remedy)
	case differences != "":
		return fmt.Errorf("the copy differs from the original, so it is not used: %s", differences)
	}
	count := func(kind string) int {
		return len(seq.Select(seq.SortedKeys(original), func(name string) bool { return strings.HasPrefix(name, kind) }))
	}
	return r.op.Say(ctx, "The copy matches the original in the number of rows (tables: %d), in its sequences (%d), large objects and extensions.",
		count("the table "), count("the sequence "))
}

// checkExtensions refuses data with extensions that the restore's image lacks.
func (r *restore) checkExtensions(ctx context.Context, needed []string, remedy string) error {
	available, err := r.sql(ctx, listAvailable)
	missing := slices.Compact(slices.Sorted(slices.Values(seq.Select(needed, func(name string) bool { return !slices.Contains(available, name) }))))
	if err != nil || len(missing) == 0 {
		return err
	}
	if slices.ContainsFunc(missing, func(name string) bool { return strings.HasPrefix(name, "timescaledb ") }) {
		remedy += ". The image must preload TimescaleDB, and have that very version as its default. " +
			"ALTER EXTENSION timescaledb UPDATE changes the data's, in each database that has it, which may include postgres and template1"
	}
	return conflict("the data has extensions that the image of %s lacks, so nothing was changed: %s. %s", r.job.ID, strings.Join(missing, ", "), remedy)
}

const (
	// These two name TimescaleDB with its version, which must not change during a copy.
	listExtensions = `SELECT extname || CASE extname WHEN 'timescaledb' THEN ' ' || extversion ELSE '' END FROM pg_catalog.pg_extension`
	listAvailable  = `SELECT name || CASE WHEN name = 'timescaledb' AND ` + timescaleIsLoaded + ` THEN ' ' || default_version ELSE '' END
		FROM pg_available_extensions`
	// showVersion and a number of bytes make the row that measure reads.
	showVersion = `SELECT pg_catalog.current_setting('server_version_num')::int / 10000 || ' ' || `
)

// measure returns the major version of a server, and the size that an expression gives.
func measure(ctx context.Context, ask asker, size string) (major int, bytes int64, err error) {
	rows, err := ask(ctx, showVersion+size)
	if err != nil {
		return 0, 0, err
	}
	if _, err := fmt.Sscan(strings.Join(rows, " "), &major, &bytes); err != nil {
		return 0, 0, fmt.Errorf("cannot read the server's version and size: %w", err)
	}
	return major, bytes, nil
}

// pauseFor guesses how long it takes to dump, load and compare data of a size.
func pauseFor(bytes int64) time.Duration {
	const bytesPerSecond, overhead = 15 << 20, 15 * time.Second
	return (overhead + time.Duration(bytes/bytesPerSecond)*time.Second).Round(5 * time.Second)
}

package dumps

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/server/apps/dumps/dumpfile"
	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
)

// A dump of PostgreSQL relies on things that its own server had, and that it does not carry. These functions make up for them.

// keepExtensions gives the present database's extensions to a dump that creates none, as one of a single schema.
func (r *restore) keepExtensions(ctx context.Context) error {
	if r.Plan.Extended {
		return nil
	}
	main := r.Plan.Databases[0]
	if exists, err := r.canEnter(ctx, main.Name); err != nil || !exists {
		return err
	}
	names, err := r.sql(ctx, `\connect %s
		SELECT extname FROM pg_extension WHERE extnamespace::regnamespace::text IN ('public', 'pg_catalog') AND extname <> 'plpgsql' ORDER BY oid`, main.Name)
	if err != nil || len(names) == 0 {
		return err
	}
	create := seq.Map(names, func(name string) string {
		return dumpfile.AsUserIfAllowed("CREATE EXTENSION IF NOT EXISTS " + identifier(name) + " CASCADE;")
	})
	_, err = r.sql(ctx, "\\connect %s\n%sSET search_path = public;\n%s", r.scratch(main), r.Plan.Variables(r.scratchPrefix()), strings.Join(create, "\n"))
	if err != nil {
		return err
	}
	return r.op.Say(ctx, "The dump creates no extension, so the database keeps those that it has: %s.", strings.Join(names, ", "))
}

// withHint adds to the error of a load what helps if the dump uses an extension that it does not create.
func (r *restore) withHint(err error) error {
	if r.Plan.Extended {
		return err
	}
	return fmt.Errorf("%w. If that is for lack of an extension, add that first: steppe db extension add %s NAME", err, r.here())
}

// disableEventTriggers turns off those of another server. They are mostly its provider's, and need its roles. Their functions now belong
// to the apps, and would run with the rights of any superuser who changes the schema.
func (r *restore) disableEventTriggers(ctx context.Context, d dumpfile.Database) error {
	if !r.Plan.Foreign {
		return nil
	}
	const own = `FROM pg_event_trigger WHERE oid NOT IN (SELECT objid FROM pg_depend WHERE classid = 'pg_event_trigger'::regclass AND deptype = 'e')`
	names, err := r.sql(ctx, "\\connect %s\nSELECT format('ALTER EVENT TRIGGER %%I DISABLE', evtname) %s \\gexec\nSELECT evtname %[2]s ORDER BY 1",
		r.scratch(d), own)
	if err != nil || len(names) == 0 {
		return err
	}
	return r.op.Say(ctx, "These event triggers of %s are disabled, because they would also run in a superuser's sessions: %s. "+
		"In steppe db shell -admin, ALTER EVENT TRIGGER NAME ENABLE turns one on.", d.Name, strings.Join(names, ", "))
}

// findOwnSchemas notes the schemas that the dump's apps have found because they had their name, and that the present apps would miss.
func (r *restore) findOwnSchemas(ctx context.Context) (err error) {
	if len(r.Plan.Replaced) == 0 {
		return nil
	}
	r.Schemas, err = r.sql(ctx, "\\connect %s\nSELECT nspname FROM pg_namespace WHERE nspname IN (%s) ORDER BY 1",
		r.scratch(r.Plan.Databases[0]), strings.Join(seq.Map(r.Plan.Replaced, literal), ", "))
	if err != nil || len(r.Schemas) == 0 {
		return err
	}
	if err := r.save(ctx); err != nil {
		return err
	}
	return r.op.Say(ctx, "Unless the dump sets a search_path, that begins with %s, as it did for the role of that name.", strings.Join(r.Schemas, ", "))
}

// byRole is a query for the tables whose row-level security depends on who asks: it spares their owner, or has policies for certain roles.
const byRole = `SELECT oid::regclass FROM pg_class WHERE relrowsecurity
	AND (NOT relforcerowsecurity OR oid IN (SELECT polrelid FROM pg_policy WHERE polroles <> '{0}'))`

// sparesUser is the condition for a table whose policies do not limit the role %s.
const sparesUser = `relrowsecurity AND NOT relforcerowsecurity AND pg_has_role(%s, relowner, 'USAGE')`

// checkPolicies refuses to make the apps the owner of such tables unasked. A foreign dump does not tell which role its own apps were,
// so they might see every tenant's rows.
func (r *restore) checkPolicies(ctx context.Context) error {
	// Nothing has ever limited a superuser, which the apps of an upgrade were if their login changes.
	if r.AsOwner || !r.Plan.Foreign || r.Plan.User == "postgres" || r.Upgrade != nil {
		return nil
	}
	tables, err := r.tablesOf(r.Plan.Databases, func(d dumpfile.Database) ([]string, error) { return r.newlyExposed(ctx, d) })
	if err != nil || len(tables) == 0 {
		return err
	}
	return model.Errorf(model.CodeConflict, "%s may own these tables, so their row-level security would not limit it as it does other roles, "+
		"and nothing was changed: %s. To accept that, give -as-owner. Apps that must be limited then need the login of the role that the policies are for",
		r.Plan.User, strings.Join(seq.Abridge(tables, 10), ", "))
}

// newlyExposed returns the tables of a loaded database that match byRole, except those whose policies already spare the apps.
func (r *restore) newlyExposed(ctx context.Context, d dumpfile.Database) ([]string, error) {
	tables, err := r.sql(ctx, "\\connect %s\n%s ORDER BY 1", r.scratch(d), byRole)
	if err != nil || len(tables) == 0 {
		return nil, err
	}
	if exists, err := r.canEnter(ctx, d.Name); err != nil || !exists {
		return tables, err
	}
	spared, err := r.sql(ctx, "%s\nSELECT oid::regclass FROM pg_class WHERE "+sparesUser, connect(d.Name), literal(r.Plan.User))
	return slices.DeleteFunc(tables, func(name string) bool { return slices.Contains(spared, name) }), err
}

// tablesOf collects the tables that find returns for each database. Those outside the apps' database get its name.
func (r *restore) tablesOf(databases []dumpfile.Database, find func(dumpfile.Database) ([]string, error)) (all []string, err error) {
	for _, d := range seq.Select(databases, func(d dumpfile.Database) bool { return d.Name != "" }) {
		tables, err := find(d)
		if err != nil {
			return nil, err
		}
		if d.Name != r.Plan.Databases[0].Name {
			tables = seq.Map(tables, func(name string) string { return name + " in " + d.Name })
		}
		all = append(all, tables...)
	}
	return all, nil
}

// reviewPostgres warns if the apps see less or more than those of the dump's own server may have. The roles' rights come with the swap.
func reviewPostgres(ctx context.Context, r *restore) error {
	if r.Plan == nil || !r.Plan.Foreign {
		return nil
	}
	for _, doubt := range []struct {
		databases          []dumpfile.Database
		condition, warning string
	}{
		{r.Plan.Databases[:1], `NOT has_table_privilege(%s, c.oid, 'SELECT')`,
			"%s may not read these tables: %s. GRANT, in steppe db shell -admin, changes that."},
		{r.Plan.Databases, sparesUser, "%s is the owner of these tables, so their policies do not limit it: %s."},
	} {
		tables, err := r.tablesOf(doubt.databases, func(d dumpfile.Database) ([]string, error) {
			if exists, err := r.canEnter(ctx, d.Name); err != nil || !exists {
				return nil, err
			}
			return r.sql(ctx, "%s\nSELECT c.oid::regclass FROM pg_class c JOIN pg_stat_user_tables ON relid = c.oid WHERE %s LIMIT 1000",
				connect(d.Name), fmt.Sprintf(doubt.condition, literal(r.Plan.User)))
		})
		if err == nil && len(tables) > 0 {
			err = r.op.Say(ctx, "Warning: "+doubt.warning, r.Plan.User, strings.Join(seq.Abridge(tables, 10), ", "))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

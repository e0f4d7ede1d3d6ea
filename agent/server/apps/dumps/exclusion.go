package dumps

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/internal/seq"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/transfer"
)

// excludesExtensions is the first version whose pg_dump can leave out an extension.
const excludesExtensions = 17

// exclusion names what an import leaves out.
type exclusion transfer.Exclusion

// variables returns the command of psql that sets the arrays :'schemas' and :'extensions'.
func (e exclusion) variables() string {
	list := func(names []string) string { return strings.Join(seq.Map(names, literal), ", ") }
	const set = "SELECT ARRAY[%s]::pg_catalog.text[] AS schemas, ARRAY[%s]::pg_catalog.text[] AS extensions \\gset\n"
	return fmt.Sprintf(set, list(e.Schemas), list(e.Extensions))
}

// options returns those of pg_dump, which takes a name without quotes for a pattern.
func (e exclusion) options() []string {
	return slices.Concat(
		seq.Map(e.Schemas, func(name string) string { return "--exclude-schema=" + identifier(name) }),
		seq.Map(e.Extensions, func(name string) string { return "--exclude-extension=" + identifier(name) }))
}

// check refuses a name that the source does not have, and what the pg_dump of a major version could not leave out.
func (e exclusion) check(ctx context.Context, source asker, major int) error {
	if len(e.options()) == 0 {
		return nil
	}
	if len(e.Extensions) > 0 && major < excludesExtensions {
		return conflict("PostgreSQL %d cannot leave out an extension: import into a database of version %d or later", major, excludesExtensions)
	}
	present, err := source(ctx, `SELECT 'schema ' || nspname FROM pg_catalog.pg_namespace
		UNION ALL SELECT 'extension ' || extname FROM pg_catalog.pg_extension`)
	if err != nil {
		return err
	}
	for kind, names := range map[string][]string{"schema": e.Schemas, "extension": e.Extensions} {
		i := slices.IndexFunc(names, func(name string) bool { return !slices.Contains(present, kind+" "+name) })
		if i >= 0 {
			return model.Errorf(model.CodeInvalid, "the source has no %s %.100q to leave out: give its exact name, without quotes or patterns", kind, names[i])
		}
	}
	stranded, err := source(ctx, e.variables()+`SELECT extname FROM pg_catalog.pg_extension JOIN pg_catalog.pg_namespace n ON n.oid = extnamespace
		WHERE nspname = ANY (:'schemas') AND extname <> ALL (:'extensions') ORDER BY 1`)
	if err != nil || len(stranded) == 0 {
		return err
	}
	return conflict("these extensions are in a schema that is left out: %.500s. Keep the schema, or name each with -exclude-extension",
		strings.Join(stranded, ", "))
}

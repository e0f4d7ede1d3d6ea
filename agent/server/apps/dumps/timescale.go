package dumps

import (
	"context"

	"github.com/steppe-project/steppe/agent/server/apps/dumps/dumpfile"
)

// TimescaleDB's catalog is dumped as rows, which only the same version of the extension can load, and only in its mode for restores.

const (
	timescaleIsLoaded = `current_setting('shared_preload_libraries') ~ 'timescaledb'`
	// ifTimescale begins a script for the databases that have the extension, and sets :schema to that of its public functions.
	ifTimescale = `SELECT count(*) = 0 AS lacks, min(extnamespace::regnamespace::text) AS schema FROM pg_extension WHERE extname = 'timescaledb' \gset
\if :lacks
\quit
\endif
`
	// adoptJobs gives the apps the jobs of a superuser, which would otherwise run the apps' functions with all rights. The table has moved
	// between versions, and the jobs below 1000 are the extension's own.
	adoptJobs = `SET search_path = pg_catalog, _timescaledb_catalog, _timescaledb_config;
UPDATE bgw_job SET owner = (SELECT oid FROM pg_roles WHERE rolname = :'apps') WHERE id >= 1000 AND owner IN (SELECT oid FROM pg_roles WHERE rolsuper);
`
	// endRestoreMode stops the jobs before they have started, because they would change rows that are yet to be compared.
	endRestoreMode = `SELECT :schema.timescaledb_post_restore(), _timescaledb_functions.stop_background_workers()`
)

// resumeTimescale ends the mode in which a rewritten dump leaves the extension. It fails for the dump of another version.
func (r *restore) resumeTimescale(ctx context.Context, d dumpfile.Database) error {
	script := ifTimescale
	if r.Plan.Foreign {
		script += setVariable("apps", r.Plan.User) + adoptJobs
	}
	_, err := r.within(r.scratch(d))(ctx, script+endRestoreMode)
	return err
}

// startTimescaleJobs starts the policies for retention, compression and so on. Renaming a database stops them until the server restarts.
func (r *restore) startTimescaleJobs(ctx context.Context) error {
	if loaded, err := r.sql(ctx, "SELECT 1 WHERE "+timescaleIsLoaded); err != nil || len(loaded) == 0 {
		return err
	}
	return r.eachDatabase(ctx, func(name string) error {
		_, err := r.within(name)(ctx, ifTimescale+"SELECT _timescaledb_functions.start_background_workers()")
		return err
	})
}

package dumps

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/nodes/remoteexec"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

// A restore of MariaDB replaces the whole data directory, so it copies the accounts, and the databases that are not in the dump. The
// copy takes their place only if it is exact, and if they have not changed since.

// exitInexact is the exit code of a load whose copy of other databases differs from them.
const exitInexact = "3"

// describeOthers defines the shell functions that describe what is copied. The arguments are databases, after a client for checksums.
// Every start of the server sets passwords again, so their time does not count.
const describeOthers = `live() { ` + mariaClient + ` "$@"; }
save() { mariadb-dump -u root --max-allowed-packet=1G --hex-blob --skip-add-locks --skip-dump-date "$@"; }
differs() { [ "$(cat "$1")" != "$(cat "$2")" ]; }
accounts() { save --no-create-info --replace mysql global_priv db tables_priv columns_priv procs_priv proxies_priv roles_mapping; }
definitions() {
  said=$(accounts)
  printf '%s\n' "$said" | sed 's/password_last_changed[^:]*:[0-9]*//g'
  [ $# = 0 ] || save --single-transaction --no-data --routines --events --databases -- "$@"
}
checksums() {
  client=$1
  shift
  for name; do
    said=$($client --database="$name" -e "SET sql_mode = '', @q = CHAR(96 USING utf8mb3);
      SELECT CONCAT('CHECKSUM TABLE ', @q, REPLACE(table_name, @q, CONCAT(@q, @q)), @q, ' EXTENDED;') FROM information_schema.tables
      WHERE table_schema = DATABASE() AND table_type IN ('BASE TABLE', 'SYSTEM VERSIONED') ORDER BY BINARY table_name")
    printf '%s\n' "$said" | $client --database="$name"
  done
}
`

// findChanges makes the server read-only until its restart, and then prints what has changed since the copy. A lock would not do,
// because a server that stops lets the waiting writes through.
const findChanges = mariaLogin + describeOthers + `[ -d "$data/` + msg.StagedName + `" ] || exit 0
umask 077
live -e 'SET lock_wait_timeout = 60; SET GLOBAL read_only = ON'
said=$(live -e 'XA RECOVER')
[ -z "$said" ] || echo 'a prepared XA transaction'
definitions "$@" >"$work/now"
! differs "$work/definitions" "$work/now" || echo 'accounts, or the definitions of other databases'
checksums live "$@" >"$work/now"
grep -vxFf "$work/checksums" "$work/now" | cut -f 1 | head -n 10`

// otherDatabases lists those that are neither the apps' nor in the dump.
func (r *restore) otherDatabases(ctx context.Context) ([]string, error) {
	// MariaDB takes every directory for a database, and marks the names that none could have.
	all, err := r.askMariaDB(ctx, `SELECT schema_name FROM information_schema.schemata
		WHERE schema_name NOT IN ('mysql', 'sys', 'information_schema', 'performance_schema') AND schema_name NOT LIKE '#mysql50#%' ORDER BY 1`)
	_, database := apps.LoginOf(r.job)
	return slices.DeleteFunc(all, func(name string) bool { return name == database || slices.Contains(r.Databases, name) }), err
}

// guardedDirectory is the keeper for MariaDB.
type guardedDirectory struct{ directory }

func (d guardedDirectory) swap(ctx context.Context, r *restore) error {
	if r.Earlier != "" {
		return d.directory.swap(ctx, r)
	}
	all, err := d.earlier(ctx, r)
	if err != nil || slices.ContainsFunc(all, r.hasSetAside) { // an earlier call has swapped
		return err
	}
	if err := r.awaitServer(ctx); err != nil {
		return err
	}
	others, err := r.otherDatabases(ctx)
	if err != nil {
		return err
	}
	changed, err := r.lines(ctx, command{script: findChanges, args: others})
	if err != nil {
		return err
	}
	if len(changed) > 0 {
		return model.Errorf(model.CodeConflict, "the restore would lose what has happened outside the dump's data during its load, "+
			"so nothing was changed: %s. Restore again while nothing changes that, or into a new database", strings.Join(changed, "; "))
	}
	return d.directory.swap(ctx, r)
}

// cleanMariaDB lets a server that has kept its data take writes again.
func cleanMariaDB(ctx context.Context, r *restore) error {
	if r.op.Step != "swap" {
		return nil
	}
	_, err := r.askMariaDB(ctx, "SET GLOBAL read_only = OFF")
	return err
}

// checkUndoOfOthers refuses to take other databases back with the apps' own, unless the user has asked for that.
func checkUndoOfOthers(ctx context.Context, r *restore) error {
	if r.All || r.alloc == nil { // the way back must be open when the server does not start
		return nil
	}
	others, err := r.otherDatabases(ctx)
	if errors.As(err, new(*remoteexec.ExitError)) {
		return r.away(err)
	}
	if err != nil || len(others) == 0 {
		return err
	}
	return model.Errorf(model.CodeConflict, "the earlier data is that of the whole server, so these databases would go back too: %s. "+
		"If they may: steppe db restore -undo -all %s", strings.Join(others, ", "), r.here())
}

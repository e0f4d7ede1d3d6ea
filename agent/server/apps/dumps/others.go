package dumps

import (
	"context"
	"crypto/sha256"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/nodes/remoteexec"
	"github.com/steppe-project/steppe/internal/retry"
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
// because a server that stops lets the waiting writes through. read_only does not bind administrators, so their sessions are ended,
// and new ones begin read-only. A session may be gone before it is killed.
const findChanges = mariaLogin + describeOthers + `[ -d "$data/` + msg.StagedName + `" ] || exit 0
umask 077
live -e 'SET lock_wait_timeout = 60; SET GLOBAL read_only = ON; SET GLOBAL TRANSACTION READ ONLY'
sessions=$(live -e "SELECT id FROM information_schema.processlist WHERE id <> CONNECTION_ID() AND user NOT IN ('app', 'system user', 'event_scheduler')")
for id in $sessions; do live -e "KILL $id" 2>/dev/null || true; done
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
	if r.Accounts, err = r.accountsDigest(ctx); err != nil {
		return err
	}
	return d.directory.swap(ctx, r)
}

// cleanMariaDB lets a server that has kept its data take writes again.
func cleanMariaDB(ctx context.Context, r *restore) error {
	if r.op.Step != "swap" {
		return nil
	}
	_, err := r.askMariaDB(ctx, "SET GLOBAL read_only = OFF; SET GLOBAL TRANSACTION READ WRITE")
	return err
}

// listAccounts lists the accounts and their rights. It leaves out the passwords that every start sets.
const listAccounts = `USE mysql;
SELECT user, host, IF(user IN ('app', 'root'), CONCAT_WS(' ', JSON_VALUE(priv, '$.access'), JSON_VALUE(priv, '$.account_locked')), priv)
  FROM global_priv ORDER BY 1, 2;
SELECT * FROM db ORDER BY 1, 2, 3;
SELECT host, db, user, table_name, table_priv FROM tables_priv ORDER BY 1, 2, 3, 4;
SELECT host, db, user, table_name, column_name, column_priv FROM columns_priv ORDER BY 1, 2, 3, 4, 5;
SELECT host, db, user, routine_name, routine_type, proc_priv FROM procs_priv ORDER BY 1, 2, 3, 4, 5;
SELECT host, user, proxied_host, proxied_user, with_grant FROM proxies_priv ORDER BY 1, 2, 3, 4;
SELECT * FROM roles_mapping ORDER BY 1, 2, 3;`

// accountsDigest identifies the present accounts and rights. It becomes part of the name of the data that is set aside with them, and
// so tells later whether bringing that back would change them.
func (r *restore) accountsDigest(ctx context.Context) (string, error) {
	sum := sha256.New()
	err := r.run(ctx, command{script: mariaLogin + `exec ` + mariaClient, in: remoteexec.Text(listAccounts), out: sum})
	return fmt.Sprintf("%x", sum.Sum(nil)[:6]), err
}

// checkUndoOfOthers refuses to take accounts or other databases back with the apps' data, unless the user has asked for that.
func checkUndoOfOthers(ctx context.Context, r *restore) error {
	refuse := func(what string) error {
		return model.Errorf(model.CodeConflict, "the earlier data is that of the whole server, so %s. If they may: steppe db restore -undo -all %s",
			what, r.here())
	}
	if err := r.awaitServer(ctx); err != nil {
		switch {
		case r.All: // the way back must be open when the server does not start
			return nil
		case !retry.Transient(err) || r.justBegan():
			return err
		}
		return refuse("its accounts and other databases would go back too, and it is not there to say whether they have changed")
	}
	var err error
	if r.Accounts, err = r.accountsDigest(ctx); err != nil || r.All {
		return err
	}
	others, err := r.otherDatabases(ctx)
	switch {
	case err != nil:
		return err
	case len(others) > 0:
		return refuse("the accounts and these databases would go back too: " + strings.Join(others, ", "))
	case !strings.Contains(path.Base(r.Earlier), r.Accounts):
		return refuse("the accounts and their rights would go back too, and they may have changed since")
	}
	return nil
}

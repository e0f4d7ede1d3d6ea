package dumps

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/agent/server/apps/dumps/dumpfile"
	"github.com/steppe-project/steppe/agent/server/nodes/remoteexec"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

const mariaLogin = `export MYSQL_PWD="$MARIADB_ROOT_PASSWORD"
`

var mariadb = engine{
	store: storeMariaDB, load: loadMariaDB, prepare: prepareDirectory, check: checkStaged, clean: cleanMariaDB, keeper: lockedDirectory{},
	// The server that an image starts for its set-up has no port.
	ready: `MYSQL_PWD="$MARIADB_PASSWORD" exec mariadb -h 127.0.0.1 -u app -e 'DO 1'`,
}

func (r *restore) askMariaDB(ctx context.Context, query string) ([]string, error) {
	return r.lines(ctx, command{script: mariaLogin + `exec mariadb -u root --default-character-set=utf8mb4 -Nr`, in: remoteexec.Text(query)})
}

func storeMariaDB(ctx context.Context, r *restore, file *dumpfile.File) error {
	accounts, err := r.askMariaDB(ctx, `SELECT CONCAT(user, '@', host) FROM mysql.global_priv`)
	if err != nil {
		return err
	}
	m := &dumpfile.MariaDB{Accounts: setOf(accounts)}
	m.User, m.Database = apps.LoginOf(r.job)
	if err := r.writeDump(ctx, func(w io.Writer) error { return m.Rewrite(w, file.Reader) }); err != nil {
		return err
	}
	var notes []string
	if len(m.Databases) > 0 {
		r.Databases = m.Databases[1:]
	}
	if m.IsRenamed() {
		notes = append(notes, fmt.Sprintf("The dump's database %s becomes %s, which the apps use.", m.Source, m.Database))
	}
	if len(m.Unsure) > 0 {
		notes = append(notes, fmt.Sprintf("Warning: routines or triggers may still use the name %s, and would then fail. Look at the dump's lines %s.",
			m.Source, strings.Trim(fmt.Sprint(m.Unsure), "[]")))
	}
	if len(m.Definers) > 0 {
		notes = append(notes, fmt.Sprintf("The account %s gets what these have defined in the dump: %s.", m.User, strings.Join(m.Definers, ", ")))
	}
	if len(m.Added) > 0 {
		notes = append(notes, fmt.Sprintf("These accounts are created, with the passwords that they had: %s.", strings.Join(m.Added, ", ")))
	}
	if m.System {
		notes = append(notes, "The dump's database mysql is left out, and with it the accounts of its server. "+
			"mariadb-dump --system=users --insert-ignore carries those.")
	}
	return r.say(ctx, notes...)
}

func setOf(names []string) map[string]bool {
	set := map[string]bool{}
	for _, name := range names {
		set[name] = true
	}
	return set
}

// The databases that are not in a dump are copied at the end of its load. From then until the swap, a session of the live server blocks
// all writes, which the copy would lack. Its named lock tells which session that is.
const (
	blocker       = `IS_USED_LOCK('steppe db restore')`
	blockWrites   = `SET lock_wait_timeout = 60, max_statement_time = 0; DO GET_LOCK('steppe db restore', 60); FLUSH TABLES WITH READ LOCK; DO SLEEP(86400)`
	writesBlocked = `SELECT 1 FROM information_schema.processlist WHERE id = ` + blocker + ` AND state = 'User sleep'`
	allowWrites   = `EXECUTE IMMEDIATE IFNULL(CONCAT('KILL ', ` + blocker + `), 'DO 0')`
)

// secondMariaDB loads the dump with a small server of its own, which the kernel ends first when memory is short. $1 is the apps'
// database, $2 the size of the cache in MB, and the other arguments are databases to copy. The dump's views may need their tables, so
// those are made first, and filled last.
//
// The accounts are copied before the dump, which may refer to them, and again after it, which may have changed their passwords.
// All happens in one session for the same reason.
const secondMariaDB = stage + mariaLogin + `
database=$1 cache=$2
shift 2
echo 1000 >/proc/self/oom_score_adj || true
umask 077
mariadb -u root -e "` + allowWrites + `"
save() { mariadb-dump -u root --max-allowed-packet=1G --hex-blob --skip-add-locks "$@"; }
save --no-create-info --replace mysql global_priv db tables_priv columns_priv procs_priv proxies_priv roles_mapping >"$work/accounts.sql"
save --no-create-info --replace mysql plugin func servers time_zone time_zone_name time_zone_leap_second \
  time_zone_transition time_zone_transition_type >"$work/system.sql"
mariadb -u root -Nr -e "SHOW CREATE DATABASE $database" | cut -f 2- >"$work/others.sql"
echo ';' >>"$work/others.sql"
[ $# = 0 ] || save --single-transaction --no-data --routines --databases -- "$@" >>"$work/others.sql"
for file in "$data"/.[!.]*; do [ ! -f "$file" ] || cp -p "$file" "$new"; done

user=
mkdir -p "$work/run"
if [ "$(id -u)" = 0 ]; then
  user=--user=$(stat -c %U "$data/mysql")
  chown -R "${user#*=}" "$new" "$work/run"
fi
small="--innodb-buffer-pool-size=${cache}M --aria-pagecache-buffer-size=8M --key-buffer-size=8M --skip-log-bin"
failed() { grep -i error "$1" | tail -n 3 | cut -c 1-400 >&2; exit 1; }
mariadb-install-db --datadir="$new" $user $small --rpm --cross-bootstrap --skip-test-db --auth-root-authentication-method=normal >"$work/log" 2>&1 ||
  failed "$work/log"
mariadbd --datadir="$new" $user $small --socket="$work/run/socket" --pid-file="$work/run/pid" --tmpdir="$work/run" --skip-networking --event-scheduler=OFF \
  --max-allowed-packet=1G --innodb-doublewrite=0 --innodb-flush-log-at-trx-commit=0 --innodb-buffer-pool-dump-at-shutdown=0 >"$work/log" 2>&1 &
server=$!
trap 'kill -9 $server 2>/dev/null' EXIT
password=
second() { MYSQL_PWD=$password mariadb -u root --socket="$work/run/socket" --default-character-set=utf8mb4 --max-allowed-packet=1G --binary-mode --comments -Nr "$@"; }
until second -e 'DO 1' 2>/dev/null; do
  kill -0 $server 2>/dev/null || failed "$work/log"
  sleep 0.1
done
{
  echo 'DELETE FROM mysql.global_priv; DELETE FROM mysql.proxies_priv; USE mysql;'
  cat "$work/accounts.sql" "$work/system.sql" "$work/others.sql"
  echo 'CREATE TEMPORARY TABLE mysql.known SELECT user, host FROM mysql.global_priv;'
  echo "FLUSH PRIVILEGES; USE $database; SET foreign_key_checks = 0;"
} >"$work/before.sql"
{
  printf '\nDELIMITER ;\nCOMMIT; UNLOCK TABLES; USE mysql;\n'
  echo "DELETE FROM global_priv WHERE user IN ('root', 'app') AND (user, host) NOT IN (SELECT user, host FROM known);"
  echo "DELETE FROM proxies_priv WHERE user = 'root';"
  cat "$work/accounts.sql"
  echo "COMMIT; FLUSH PRIVILEGES; USE $database; SELECT CONCAT('loaded tables: ', COUNT(*)) FROM information_schema.tables WHERE table_schema = DATABASE();"
} >"$work/after.sql"
if ! cat "$work/before.sql" "$work/dump" "$work/after.sql" | second >"$work/said" 2>"$work/errors"; then
  kill -0 $server 2>/dev/null || echo "The loading server has ended, perhaps for lack of memory, which steppe set -memory raises." >&2
  awk -v before="$(wc -l <"$work/before.sql")" '/^ERROR/ { if ($5 == "line") $6 = ($6 - before) ":"; print substr($0, 1, 600) }' "$work/errors" >&2
  exit 1
fi
tail -n 1 "$work/said" | sed -n 's/^loaded //p' | grep . >"$work/loaded" || { echo "it ends within a statement" >&2; exit 1; }
if [ $# != 0 ]; then
  mariadb -u root -e "` + blockWrites + `" </dev/null >/dev/null 2>"$work/errors" 9<&- &
  until [ "$(mariadb -u root -Ne "` + writesBlocked + `")" ]; do
    kill -0 $! 2>/dev/null || { echo "A long query keeps the other databases from being copied." >&2; failed "$work/errors"; }
    sleep 0.1
  done
  save --single-transaction --add-drop-database --loose-dump-history --routines --events --databases -- "$@" >"$work/others.sql"
  password=$MARIADB_ROOT_PASSWORD
  { cat "$work/others.sql"; echo 'USE mysql;'; cat "$work/accounts.sql"; echo 'COMMIT;'; } | second --skip-print-query-on-error >/dev/null
fi
kill $server
wait $server || failed "$work/log"
trap - EXIT
rm -rf "$work/run" "$work/said"
sync -f "$new"`

func loadMariaDB(ctx context.Context, r *restore) error {
	_, database := apps.LoginOf(r.job)
	// MariaDB takes every directory for a database, and marks the names that none could have.
	others, err := r.askMariaDB(ctx, `SELECT schema_name FROM information_schema.schemata
		WHERE schema_name NOT IN ('mysql', 'sys', 'information_schema', 'performance_schema') AND schema_name NOT LIKE '#mysql50#%'`)
	if err != nil {
		return err
	}
	if !slices.Contains(others, database) {
		if _, err := r.askMariaDB(ctx, "CREATE DATABASE "+database); err != nil {
			return err
		}
	}
	others = slices.DeleteFunc(others, func(name string) bool { return name == database || slices.Contains(r.Databases, name) })
	if len(others) > 0 {
		if err := checkCopyIsExact(ctx, r, others); err != nil {
			return err
		}
		err := r.op.Say(ctx, "These databases are not in the dump, and are copied after its load, while all writes wait: %s.", strings.Join(others, ", "))
		if err != nil {
			return err
		}
	}
	r.BlocksWrites = len(others) > 0
	if err := r.save(ctx); err != nil {
		return err
	}
	cacheMB := max(64, r.task.Resources.MemoryMB/4-64) // the live server's settings leave that free
	err = r.run(ctx, command{script: secondMariaDB, args: append([]string{database, strconv.Itoa(cacheMB)}, others...)})
	if exit, failed := errors.AsType[*remoteexec.ExitError](err); failed && strings.Contains(exit.Said, "_0900_") {
		return fmt.Errorf("%w. That collation is MySQL's: sed 's/utf8mb4_0900_[a-z_]*/utf8mb4_unicode_ci/g' FILE replaces it", err)
	}
	return err
}

func cleanMariaDB(ctx context.Context, r *restore) error {
	_, err := r.askMariaDB(ctx, allowWrites)
	return err
}

// lockedDirectory is the keeper for MariaDB. It swaps in a copy of other databases only while nothing can have been written to them.
type lockedDirectory struct{ directory }

func (d lockedDirectory) swap(ctx context.Context, r *restore) error {
	if !r.BlocksWrites || r.GoesBack {
		return d.directory.swap(ctx, r)
	}
	blocked, away := r.askMariaDB(ctx, writesBlocked)
	if away == nil && len(blocked) > 0 {
		return d.directory.swap(ctx, r)
	}
	all, err := d.earlier(ctx, r)
	switch {
	case err != nil:
		return err
	case slices.ContainsFunc(all, r.hasSetAside): // an earlier call has swapped
		return nil
	case away != nil:
		return r.away(away)
	}
	return errors.New("the server has accepted writes since its other databases were copied, as after a restart, so nothing was changed: restore the dump again")
}

// checkCopyIsExact refuses to copy databases with columns of the type FLOAT, of which mariadb-dump keeps only six digits.
func checkCopyIsExact(ctx context.Context, r *restore, databases []string) error {
	columns, err := r.askMariaDB(ctx, `SELECT CONCAT_WS('.', c.table_schema, c.table_name, column_name) FROM information_schema.columns c
		JOIN information_schema.tables USING (table_schema, table_name) WHERE data_type = 'float' AND numeric_scale IS NULL AND table_type <> 'VIEW'`)
	for _, column := range columns {
		if slices.ContainsFunc(databases, func(name string) bool { return strings.HasPrefix(column, name+".") }) {
			return model.Errorf(model.CodeConflict, "the restore would copy the column %s, which is not in the dump, and round it to six digits, "+
				"so nothing was changed. Change its type from FLOAT to DOUBLE, or restore into a new database", column)
		}
	}
	return err
}

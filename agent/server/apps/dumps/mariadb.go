package dumps

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/steppe-project/steppe/agent/server/apps/dumps/dumpfile"
	"github.com/steppe-project/steppe/agent/server/nodes/remoteexec"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

const mariaLogin = `export MYSQL_PWD="$MARIADB_ROOT_PASSWORD"
`

// mariaClient overrides the server's settings that change what a query means.
const mariaClient = `mariadb -u root --default-character-set=utf8mb4 --init-command="SET sql_mode = '', sql_select_limit = ~0" -Nr`

var mariadb = engine{
	store: storeMariaDB, load: loadMariaDB, prepare: prepareDirectory, check: checkStaged, clean: cleanMariaDB, checkUndo: checkUndoOfOthers,
	keeper: guardedDirectory{}, emptyBytes: 160 << 20,
	// The server that an image starts for its set-up has no port.
	ready: `MYSQL_PWD="$MARIADB_PASSWORD" exec mariadb -h 127.0.0.1 -u app -e 'DO 1'`,
}

func (r *restore) askMariaDB(ctx context.Context, query string) ([]string, error) {
	return r.lines(ctx, command{script: mariaLogin + `exec ` + mariaClient, in: remoteexec.Text(query)})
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
	return r.op.SayAll(ctx, notes...)
}

func setOf(names []string) map[string]bool {
	set := map[string]bool{}
	for _, name := range names {
		set[name] = true
	}
	return set
}

// secondMariaDB loads the dump with a small server of its own, which the kernel ends first when memory is short. $1 is the apps'
// database, $2 the size of the cache in MB, and the other arguments are databases to copy. Their tables come before the dump and their
// views after it, since each may need the other's tables.
//
// The accounts are copied before the dump, which may refer to them, and again after it, which may have changed their passwords.
// All happens in one session for the same reason.
const secondMariaDB = stage + mariaLogin + describeOthers + `
database=$1 cache=$2
shift 2
echo 1000 >/proc/self/oom_score_adj || true
umask 077
checksums live "$@" >"$work/checksums"
definitions "$@" >"$work/definitions"
accounts >"$work/accounts.sql"
save --no-create-info --replace mysql plugin func servers time_zone time_zone_name time_zone_leap_second \
  time_zone_transition time_zone_transition_type >"$work/system.sql"
live -e "SHOW CREATE DATABASE $database" | cut -f 2- >"$work/database.sql"
: >"$work/others.sql"
[ $# = 0 ] || save --single-transaction --loose-dump-history --routines --events --databases -- "$@" >"$work/others.sql"
views=$(grep -an '^-- Current Database: ' "$work/others.sql" | sed -n "$(($# + 1))s/:.*//p")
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
second() { MYSQL_PWD= mariadb -u root --socket="$work/run/socket" --default-character-set=utf8mb4 --max-allowed-packet=1G --binary-mode --comments -Nr "$@"; }
until second -e 'DO 1' 2>/dev/null; do
  kill -0 $server 2>/dev/null || failed "$work/log"
  sleep 0.1
done
{ echo 'USE mysql;'; cat "$work/system.sql" "$work/database.sql"; echo ';'; sed "${views:-\$}q" "$work/others.sql"; } | second >/dev/null 2>"$work/errors" ||
  { echo "the databases that are not in it cannot be copied:" >&2; grep -a '^ERROR' "$work/errors" | cut -c 1-600 >&2; exit 1; }
checksums second "$@" >"$work/copied"
if differs "$work/checksums" "$work/copied"; then
  grep -vxFf "$work/copied" "$work/checksums" | cut -f 1 | head -n 10
  exit ` + exitInexact + `
fi
{
  echo 'DELETE FROM mysql.global_priv; DELETE FROM mysql.proxies_priv; USE mysql;'
  cat "$work/accounts.sql"
  echo 'CREATE TEMPORARY TABLE mysql.known SELECT user, host FROM mysql.global_priv;'
  echo "FLUSH PRIVILEGES; USE $database; SET foreign_key_checks = 0;"
} >"$work/before.sql"
{
  printf '\nDELIMITER ;\nCOMMIT; UNLOCK TABLES; SET NAMES utf8mb4, sql_mode = DEFAULT;\n'
  [ -z "$views" ] || tail -n "+$views" "$work/others.sql" | grep -av '^/\*M*![0-9]* SET .*=@OLD_'
  echo "USE mysql; DELETE FROM global_priv WHERE user IN ('root', 'app') AND (user, host) NOT IN (SELECT user, host FROM known);"
  echo "DELETE FROM proxies_priv WHERE user = 'root';"
  cat "$work/accounts.sql"
  echo "COMMIT; USE $database; SELECT CONCAT('loaded tables: ', COUNT(*)) FROM information_schema.tables WHERE table_schema = DATABASE();"
} >"$work/after.sql"
if ! cat "$work/before.sql" "$work/dump" "$work/after.sql" | second >"$work/said" 2>"$work/errors"; then
  kill -0 $server 2>/dev/null || echo "The loading server has ended, perhaps for lack of memory, which steppe set -memory raises." >&2
  awk -v before="$(wc -l <"$work/before.sql")" '/^ERROR/ { if ($5 == "line") $6 = ($6 - before) ":"; print substr($0, 1, 600) }' "$work/errors" >&2
  exit 1
fi
tail -n 1 "$work/said" | sed -n 's/^loaded //p' | grep . >"$work/loaded" || { echo "it ends within a statement" >&2; exit 1; }
kill $server
wait $server || failed "$work/log"
trap - EXIT
rm -rf "$work/run" "$work/said"
sync -f "$new"`

func loadMariaDB(ctx context.Context, r *restore) error {
	_, database := apps.LoginOf(r.job)
	if _, err := r.askMariaDB(ctx, "CREATE DATABASE IF NOT EXISTS "+database); err != nil {
		return err
	}
	others, err := r.otherDatabases(ctx)
	if err != nil {
		return err
	}
	if len(others) > 0 {
		err := r.op.Say(ctx, "These databases are not in the dump, and are copied, so nothing may write to them now: %s.", strings.Join(others, ", "))
		if err != nil {
			return err
		}
	}
	cacheMB := max(64, r.task.Resources.MemoryMB/4-64) // the live server's settings leave that free
	tables, err := r.lines(ctx, command{script: secondMariaDB, args: append([]string{database, strconv.Itoa(cacheMB)}, others...)})
	exit, failed := errors.AsType[*remoteexec.ExitError](err)
	switch {
	case !failed:
		return err
	case strconv.Itoa(exit.Code) == exitInexact:
		return model.Errorf(model.CodeConflict, "the copies of these tables differ from them, so nothing was changed: %s. Either something writes to them, "+
			"or they have values that a dump changes, as of the type FLOAT. Stop the writers, or restore into a new database", strings.Join(tables, ", "))
	case strings.Contains(exit.Said, "_0900_"):
		return fmt.Errorf("%w. That collation is MySQL's: sed 's/utf8mb4_0900_[a-z_]*/utf8mb4_unicode_ci/g' FILE replaces it", withoutValues(err))
	}
	return withoutValues(err)
}

package dumps

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/apps/dumps/dumpfile"
	"github.com/steppe-project/steppe/agent/server/nodes/remoteexec"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
)

// exclusive makes a script wait for the end of an earlier load, whose leader may be cut off.
const exclusive = `[ ! -e "$work/lock" ] || { exec 9<"$work/lock"; flock 9; }
`

// stage begins a script that fills the directory $new.
const stage = `: >>"$work/lock"
` + exclusive + `new=$data/` + msg.StagedName + `
rm -rf "$new"
mkdir -m 755 "$new"
`

// directory is the keeper for a server whose data directory is its volume. The node swaps that while the server is stopped.
type directory struct{}

func (directory) call(ctx context.Context, r *restore, op, earlier string) (*msg.CopyResult, error) {
	if r.volume.Closed != "" {
		return nil, r.away(fmt.Errorf("its volume is %s", r.volume.Closed))
	}
	conn, err := msg.OpenCopy(ctx, r.node, &msg.CopyStart{NodeID: r.volume.NodeID, Op: op, Volume: *r.volume, Tag: r.tag(), Earlier: earlier})
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return conn.Result()
}

func (d directory) swap(ctx context.Context, r *restore) error {
	if err := r.op.Say(ctx, "Restarting %s with that data.", r.job.ID); err != nil {
		return err
	}
	_, err := d.call(ctx, r, msg.CopySwap, r.Earlier)
	return err
}

func (d directory) earlier(ctx context.Context, r *restore) ([]string, error) {
	result, err := d.call(ctx, r, msg.CopyEarlier, "")
	if err != nil {
		return nil, err
	}
	return result.Earlier, nil
}

func (d directory) remove(ctx context.Context, r *restore, path string) error {
	_, err := d.call(ctx, r, msg.CopyEarlier, path)
	return err
}

func (directory) where(r *restore, path string) string {
	return path + " on node " + r.volume.NodeName
}

func (directory) kept() string { return "for 30 days" }

// prepareDirectory fails if the node cannot swap the volume.
func prepareDirectory(ctx context.Context, r *restore) error {
	_, err := directory{}.earlier(ctx, r)
	return err
}

// checkStaged returns the description that a load has left. It removes the upload, which would be set aside with the earlier data.
func checkStaged(ctx context.Context, r *restore) (string, error) {
	said, err := r.lines(ctx, command{script: `cat "$work/loaded"; test -d "$data/` + msg.StagedName + `"; rm -f "$work/dump" "$work"/*.sql`})
	return strings.Join(said, " "), err
}

var valkey = engine{
	store: storeUnchanged, load: loadValkey, prepare: prepareDirectory, check: checkStaged, keeper: directory{},
	ready: `[ "$(valkey-cli ping)" = PONG ]`,
}

// loadValkey starts no second server, which would need the memory twice. A log of writes may begin with a dump, so the file only
// has to be checked.
func loadValkey(ctx context.Context, r *restore) error {
	said, err := r.lines(ctx, command{script: stage + `
valkey-check-rdb "$work/dump" >"$work/log" 2>&1 || {
  echo "it is not a complete dump, or is of a newer version: $(grep -A 1 'RDB ERROR' "$work/log" | tail -n 1)" >&2
  exit 1
}
sed -n 's/^\[info\] \([0-9]*\) keys read/keys: \1/p' "$work/log" >"$work/loaded"
valkey-cli config get maxmemory | tail -n 1
sed -n "s/.*AUX FIELD used-mem = '\([0-9]*\)'/\1/p" "$work/log"
if [ "$(valkey-cli config get appendonly | tail -n 1)" = no ]; then
  ln "$work/dump" "$new/dump.rdb"
else
  mkdir "$new/appendonlydir"
  ln "$work/dump" "$new/appendonlydir/appendonly.aof.1.base.rdb"
  echo 'file appendonly.aof.1.base.rdb seq 1 type b' >"$new/appendonlydir/appendonly.aof.manifest"
fi
[ "$(id -u)" != 0 ] || chown -R "$(stat -c %u:%g "$data")" "$new"
sync -f "$new"`})
	if err != nil {
		return err
	}
	var usable, needed int64
	_, _ = fmt.Sscan(strings.Join(said, " "), &usable, &needed) // not every dump tells what it needs
	if has := int64(max(r.task.Resources.MemoryMB, r.task.Resources.MemoryMaxMB)) << 20; needed > has/10*9 {
		return model.Errorf(model.CodeConflict, "the dump's server used %s of memory, and %s has %s, so nothing was changed. "+
			"Raise it: steppe set -memory SIZE %s",
			humanize.IBytes(uint64(needed)), r.job.ID, humanize.IBytes(uint64(has)), r.here())
	}
	if usable > 0 && needed > usable {
		return r.op.Say(ctx, "The dump may not fit into maxmemory, so keys that expire may be evicted, and writes refused. "+
			"Raise it: steppe set -memory SIZE %s", r.here())
	}
	return nil
}

const mariaLogin = `export MYSQL_PWD="$MARIADB_ROOT_PASSWORD"
`

var mariadb = engine{
	store: storeMariaDB, load: loadMariaDB, prepare: prepareDirectory, check: checkStaged, keeper: directory{},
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
		if m.Databases[0] != m.Database {
			notes = append(notes, fmt.Sprintf("The dump's database %s becomes %s, which the apps use.", m.Databases[0], m.Database))
		}
	}
	if len(m.Definers) > 0 {
		notes = append(notes, fmt.Sprintf("The account %s gets what these have defined in the dump: %s.", m.User, strings.Join(m.Definers, ", ")))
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

// secondMariaDB loads the dump with a small server of its own, which the kernel ends first when memory is short. $1 is the apps'
// database, and the other arguments are databases to copy.
//
// The accounts are copied before the dump, which may refer to them, and again after it, which may have changed their passwords.
// All happens in one session for the same reason.
const secondMariaDB = stage + mariaLogin + `
database=$1
shift
echo 1000 >/proc/self/oom_score_adj || true
umask 077
save() { mariadb-dump -u root --max-allowed-packet=1G --hex-blob "$@"; }
save --no-create-info --replace --skip-add-locks mysql global_priv db tables_priv columns_priv procs_priv proxies_priv roles_mapping >"$work/accounts.sql"
save --no-create-info --replace mysql plugin func servers time_zone time_zone_name time_zone_leap_second \
  time_zone_transition time_zone_transition_type >"$work/system.sql"
mariadb -u root -Nr -e "SHOW CREATE DATABASE $database" | cut -f 2- >"$work/others.sql"
echo ';' >>"$work/others.sql"
[ $# = 0 ] || save --single-transaction --routines --events --databases -- "$@" >>"$work/others.sql"
for file in "$data"/.[!.]*; do [ ! -f "$file" ] || cp -p "$file" "$new"; done

user=
mkdir -p "$work/run"
if [ "$(id -u)" = 0 ]; then
  user=--user=$(stat -c %U "$data/mysql")
  chown -R "${user#*=}" "$new" "$work/run"
fi
small="--innodb-buffer-pool-size=64M --innodb-log-file-size=48M --aria-pagecache-buffer-size=8M --key-buffer-size=8M --skip-log-bin"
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
{
  echo 'DELETE FROM mysql.global_priv; DELETE FROM mysql.proxies_priv; USE mysql;'
  cat "$work/accounts.sql" "$work/system.sql" "$work/others.sql"
  echo "FLUSH PRIVILEGES; USE $database; SET foreign_key_checks = 0;"
} >"$work/before.sql"
{
  printf '\nDELIMITER ;\nCOMMIT; UNLOCK TABLES; USE mysql;\n'
  echo "DELETE FROM proxies_priv WHERE user = 'root';"
  cat "$work/accounts.sql"
  echo "COMMIT; USE $database; SELECT CONCAT('loaded tables: ', COUNT(*)) FROM information_schema.tables WHERE table_schema = DATABASE();"
} >"$work/after.sql"
if ! cat "$work/before.sql" "$work/dump" "$work/after.sql" | second >"$work/said" 2>"$work/errors"; then
  kill -0 $server 2>/dev/null || echo "The loading server has ended, perhaps for lack of memory, which steppe set -memory raises." >&2
  awk -v before="$(wc -l <"$work/before.sql")" '/^ERROR/ { if ($5 == "line") $6 = ($6 - before) ":"; print substr($0, 1, 600) }' "$work/errors" >&2
  exit 1
fi
kill $server
wait $server || failed "$work/log"
trap - EXIT
tail -n 1 "$work/said" | sed -n 's/^loaded //p' | grep . >"$work/loaded" || { echo "it ends within a statement" >&2; exit 1; }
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
		err := r.op.Say(ctx, "These databases are not in the dump, and are copied as they are now, without later writes: %s.", strings.Join(others, ", "))
		if err != nil {
			return err
		}
	}
	err = r.run(ctx, command{script: secondMariaDB, args: append([]string{database}, others...)})
	if exit, failed := errors.AsType[*remoteexec.ExitError](err); failed && strings.Contains(exit.Said, "_0900_") {
		return fmt.Errorf("%w. That collation is MySQL's: sed 's/utf8mb4_0900_[a-z_]*/utf8mb4_unicode_ci/g' FILE replaces it", err)
	}
	return err
}

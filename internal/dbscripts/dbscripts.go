// Package dbscripts has the shell commands that open and dump a database in its own container.
//
// Example:
//
//	s := dbscripts.Engines["postgres"]
//	argv := s.Command("app", "app", s.Dump)
package dbscripts

import "github.com/steppe-project/steppe/internal/postgres"

// Scripts are the shell commands for one engine. They find the password in the container's environment, and end at the first error.
type Scripts struct {
	// login precedes each of the others.
	login string
	// Shell and AdminShell pass their arguments on to the client.
	Shell, AdminShell string
	// Dump and DumpAll write to standard output. Dump names on standard error what only DumpAll has. If $1 is true, they may round.
	Dump, DumpAll string
	// ExportsAll is set if an export takes DumpAll.
	ExportsAll bool
}

// Command returns the command that runs one of the scripts. user and database are those of the apps.
func (s Scripts) Command(user, database, script string, args ...string) []string {
	return append([]string{"/bin/sh", "-c", prelude + s.login + "\n" + script, "sh", user, database}, args...)
}

// prelude takes the apps' login from the arguments.
const prelude = `set -e
user=$1 database=$2
shift 2
lacks() { [ -z "$2" ] || echo "The dump lacks $1: $2. steppe db dump -all includes them." >&2; }
`

// Engines has the scripts by the name of their engine.
var Engines = map[string]Scripts{
	"postgres": {
		login: `export PGUSER=postgres PGDATABASE=postgres PGPASSWORD="$POSTGRES_PASSWORD"` + "\n" + postgres.ExportSettings() + postgres.FindHost,
		Shell: `unset PGOPTIONS PGCLIENTENCODING
[ "$user" = postgres ] || PGHOST=127.0.0.1 PGUSER=$user PGPASSWORD=$APP_PASSWORD
PGDATABASE=$database exec psql "$@"`,
		// It has the database's defaults, unless those would keep it from mending them.
		AdminShell: `export PGDATABASE="$database"
if (unset PGOPTIONS && psql -Xw -c 'SELECT pg_sleep(0.01)') >/dev/null 2>&1; then unset PGOPTIONS; fi
unset PGCLIENTENCODING
exec psql "$@"`,
		// A database that a restore has set aside, or still loads, admits no connections.
		Dump: `export PGDATABASE="$database"
list() { psql -XAt -c "SELECT string_agg($1, ', ' ORDER BY $1) FROM $2"; }
databases=$(list datname "pg_database WHERE datallowconn AND datconnlimit <> 0 AND datname NOT IN (current_database(), 'postgres', 'template1')")
if [ "$database" != postgres ] && [ -n "$(PGDATABASE=postgres list relname pg_stat_user_tables)" ]; then
  databases="${databases:+$databases, }postgres"
fi
lacks "these databases" "$databases"
lacks "the passwords, attributes and memberships of these roles" "$(list rolname "pg_roles WHERE rolname !~ '^pg_' AND rolname NOT IN ('postgres', '$user')")"
` + postgres.DumpEncoding + `exec pg_dump --format=custom`,
		DumpAll: postgres.DumpEncoding + `exec pg_dumpall --exclude-database='steppe_load_*'`, ExportsAll: true,
	},
	"mariadb": {
		login: `export MYSQL_PWD="$MARIADB_PASSWORD"
root() { MYSQL_PWD=$MARIADB_ROOT_PASSWORD mariadb -u root --default-character-set=utf8mb4 --init-command="SET sql_mode = ''" -Nr ${1:+-e "$1"}; }
system="'mysql', 'sys', 'information_schema', 'performance_schema'"
others="information_schema.schemata WHERE schema_name NOT IN ('$database', $system) AND schema_name NOT LIKE '#mysql50#%'"
save() { MYSQL_PWD=$MARIADB_ROOT_PASSWORD mariadb-dump -u root --max-allowed-packet=1G --single-transaction --no-tablespaces --hex-blob \
  --skip-add-locks --loose-dump-history "$@"; }
review() {
  [ "$(root 'SELECT @@global.sql_select_limit = ~0 LIMIT 1')" = 1 ] ||
    { echo "The server's sql_select_limit would cut the dump short: SET GLOBAL sql_select_limit = DEFAULT, in steppe db shell -admin." >&2; exit 1; }
  found=$(root "SELECT IFNULL(GROUP_CONCAT(table_name SEPARATOR ', '), '') FROM information_schema.tables
    WHERE table_schema $1 AND engine IN ('MyISAM', 'Aria')")
  [ -z "$found" ] || echo "Warning: these tables have no transactions, so the dump may have them from different moments: $found. The engine InnoDB has." >&2
}
` + checkFloats,
		Shell:      `exec mariadb -h 127.0.0.1 -u "$user" --database "$database" "$@"`,
		AdminShell: `MYSQL_PWD=$MARIADB_ROOT_PASSWORD exec mariadb -u root --database "$database" "$@"`,
		// Without --databases the dump can be loaded under any name, but lacks the database's own character set.
		Dump: `lacks "these databases" "$(root "SELECT IFNULL(GROUP_CONCAT(schema_name SEPARATOR ', '), '') FROM $others")"
lacks "these accounts and their rights" "$(root "SELECT IFNULL(GROUP_CONCAT(DISTINCT user SEPARATOR ', '), '') FROM mysql.global_priv
  WHERE user NOT IN ('', '$user', 'root', 'mysql', 'mariadb.sys', 'healthcheck', 'PUBLIC')")"
review "= '$database'"
floats "= '$database'" "$1"
root "SELECT CONCAT('/*!40100 ALTER DATABASE CHARACTER SET ', default_character_set_name, ' COLLATE ', default_collation_name, ' */;')
  FROM information_schema.schemata WHERE schema_name = '$database'"
save --routines --events "$database"`,
		// Rights on tables need the tables, and what an account has defined needs the account.
		DumpAll: `names=$(root "SELECT schema_name FROM $others")
review "NOT IN ($system)"
floats "NOT IN ($system)" "$1"
accounts=$(save --system=users --insert-ignore --skip-comments)
printf '%s\n' "$accounts" | grep '^CREATE USER'
set -f
IFS='
'
save --routines --events --system=users --insert-ignore --databases -- "$database" $names`,
	},
	"valkey": {
		Shell: `exec valkey-cli "$@"`, AdminShell: `exec valkey-cli "$@"`, Dump: dumpValkey, DumpAll: dumpValkey,
	},
}

// checkFloats defines floats, which fails if mariadb-dump would change a value in the databases that match $1: the server prints only
// six digits of a FLOAT. If $2 is true, it only warns. The join shows a default even without a row, unless the column is NOT NULL.
const checkFloats = `floats() {
  queries=$(root "SELECT CONCAT('SELECT ', QUOTE(name), ' FROM ', source, ' WHERE ', f, ' <> CAST(CAST(', f, ' AS CHAR) AS FLOAT) LIMIT 1;',
    IF(has_default, CONCAT('SELECT ', QUOTE(CONCAT(name, '(default)')), ' FROM (SELECT DEFAULT(t.', f, ') AS f FROM (SELECT 1) one LEFT JOIN ', source,
      ' t ON TRUE LIMIT 1) d WHERE f <> CAST(CAST(f AS CHAR) AS FLOAT);'), '')) FROM (
    SELECT column_default REGEXP '^-?[0-9][-+0-9.e]*\$' AS has_default,
      CONCAT(c.table_name, '.', column_name) AS name, CONCAT(q, REPLACE(column_name, q, CONCAT(q, q)), q) AS f,
      CONCAT(q, REPLACE(c.table_schema, q, CONCAT(q, q)), q, '.', q, REPLACE(c.table_name, q, CONCAT(q, q)), q,
        IF(table_type = 'SYSTEM VERSIONED', ' FOR SYSTEM_TIME ALL', '')) AS source
    FROM information_schema.columns c JOIN information_schema.tables t
      ON (BINARY t.table_schema, BINARY t.table_name) = (c.table_schema, c.table_name), (SELECT CHAR(96 USING utf8mb3) AS q) backtick
    WHERE c.table_schema $1 AND data_type = 'float' AND numeric_scale IS NULL AND is_generated = 'NEVER' AND table_type <> 'VIEW') floats")
  found=$(printf '%s\n' "$queries" | root)
  [ -n "$found" ] || return 0
  echo "A dump keeps only six digits of a FLOAT, and would change values of: $(printf '%s\n' "$found" | paste -sd ' ')." >&2
  [ "$2" = true ] || { echo "Backups keep all digits, and so does a dump of the type DOUBLE. To dump them rounded, give -round." >&2; exit 1; }
}`

const dumpValkey = `
file=$(mktemp)
trap 'rm -f "$file"' EXIT
said=$(valkey-cli --rdb "$file" 2>&1 && valkey-check-rdb "$file") || { echo "$said" >&2; exit 1; }
cat "$file"`

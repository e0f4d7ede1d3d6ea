package db

// scripts are the shell commands for one engine. They find the password in the container's environment, and end at the first error.
type scripts struct {
	// login precedes each of the others.
	login string
	// shell passes its arguments on to the client. dump writes to standard output.
	shell, dump string
	// restore replaces all data with that of the file $1, and may write files named $1.*. It checks the file first, because
	// the clients take half of a dump for a whole one.
	restore string
	// setPassword makes $new the password. hasPassword succeeds if the container has that one, and the server accepts it.
	setPassword, hasPassword string
	// secret is the variable from which the client takes its password. ready succeeds once the server answers, even with a refusal.
	secret, ready string
}

const prelude = `set -e
incomplete() {
  echo "The file is not a complete dump of $1, or was converted to another encoding. Nothing was changed." >&2
  exit 1
}
`

// setPasswordFromAny reads the new password, and then earlier ones. It logs in with those if the container's own is refused,
// because restored data has the password of its time.
func (s scripts) setPasswordFromAny() string {
	return `read -r new
change() { ` + s.setPassword + `; }
said=$(change 2>&1) && exit
while read -r ` + s.secret + `; do
  change >/dev/null 2>&1 && exit
done
echo "$said" >&2
exit 1`
}

var engines = map[string]scripts{
	"postgres": {
		login: `export PGHOST=127.0.0.1 PGUSER=postgres PGDATABASE=postgres PGPASSWORD="$POSTGRES_PASSWORD"`,
		shell: `exec psql "$@"`,
		dump:  `exec pg_dump --format=custom`,
		restore: `
if [ "$(head -c 5 "$1")" = PGDMP ]; then
  pg_restore --no-owner --no-privileges --file "$1.sql" "$1" || incomplete PostgreSQL
  mv "$1.sql" "$1"
fi
tail -n 10 "$1" | grep -q '^-- PostgreSQL database dump complete' || incomplete PostgreSQL
cat >"$1.clear" <<'END'
SET client_min_messages = warning;
SET lock_timeout = '1min';
SELECT format('DROP SCHEMA IF EXISTS %I CASCADE', nspname) FROM pg_namespace WHERE nspname !~ '^pg_' AND nspname <> 'information_schema' \gexec
SELECT lo_unlink(oid) FROM pg_largeobject_metadata;
CREATE SCHEMA public;
END
psql -X -q --single-transaction -v ON_ERROR_STOP=1 -f "$1.clear" -f "$1" -c ANALYZE >/dev/null`,
		setPassword: `echo "SET log_statement = none; ALTER USER postgres PASSWORD '$new'" | psql -X -q -v ON_ERROR_STOP=1`,
		hasPassword: `[ "$PGPASSWORD" = "$new" ] && psql -X -c ''`,
		secret:      "PGPASSWORD",
		ready:       `pg_isready -q`,
	},
	"mariadb": {
		login: `export MYSQL_PWD="$MARIADB_PASSWORD"
sql() { mariadb -h 127.0.0.1 -u app "$@"; }
save() { mariadb-dump -h 127.0.0.1 -u app --single-transaction --no-tablespaces --routines --events --hex-blob app; }`,
		shell: `exec mariadb -h 127.0.0.1 -u app --database app "$@"`,
		dump:  `save`,
		// MariaDB cannot take back the creation of tables, so the present data is saved first.
		restore: `
tail -n 3 "$1" | grep -q '^-- Dump completed' || incomplete MariaDB
load() { sql -e 'SET lock_wait_timeout = 60; DROP DATABASE IF EXISTS app; CREATE DATABASE app' && sql app <"$1"; }
earlier=$(dirname "$1")/before-$(basename "$1").sql
save >"$earlier"
echo "Until the restore has ended, the earlier data is in $earlier of the container." >&2
if ! load "$1"; then
  load "$earlier" && rm "$earlier" && echo "The earlier data is back." >&2
  exit 1
fi
rm "$earlier"`,
		setPassword: `echo "ALTER USER app IDENTIFIED BY '$new', root@localhost IDENTIFIED BY '$new'" | mariadb -u root`,
		hasPassword: `[ "$MYSQL_PWD" = "$new" ] && sql -e 'DO 1'`,
		secret:      "MYSQL_PWD",
		ready:       `mariadb-admin -h 127.0.0.1 -u app ping`,
	},
	"valkey": {
		shell: `exec valkey-cli "$@"`,
		dump: `
file=$(mktemp)
trap 'rm -f "$file"' EXIT
said=$(valkey-cli --rdb "$file" 2>&1 && valkey-check-rdb "$file") || { echo "$said" >&2; exit 1; }
cat "$file"`,
		// The server starts from its log of writes, so the restore lasts only once that is written anew.
		restore: `
valkey-check-rdb "$1" >/dev/null 2>&1 || incomplete Valkey
settle() { while valkey-cli info persistence | grep -Eq '^aof_rewrite_(in_progress|scheduled):1'; do sleep 1; done; }
ask() { said=$(valkey-cli -e "$@" 2>&1) || { echo "$said" >&2; exit 1; }; }
chmod 644 "$1"
mv "$1" /data/dump.rdb
ask debug reload nosave
rm /data/dump.rdb
settle
ask bgrewriteaof
settle
valkey-cli info persistence | grep -q '^aof_last_bgrewrite_status:ok'`,
		setPassword: `printf %s "$new" | valkey-cli -e -x config set requirepass >/dev/null`,
		hasPassword: `[ "$REDISCLI_AUTH" = "$new" ] && valkey-cli -e ping`,
		secret:      "REDISCLI_AUTH",
	},
}

package postgres

// Login returns the beginning of a shell script in a database's container. After it, `sql` runs psql as the superuser, on the server's socket.
//
// Its commits do not wait for a replica. A script that may be cancelled ends with `exec $psql` instead, because a server that is
// process 1 takes a killed orphan for a crash of its own.
func Login() string {
	return `set -e
export PGUSER=postgres PGDATABASE=postgres PGPASSWORD="$POSTGRES_PASSWORD" PGAPPNAME=steppe
` + ExportSettings("synchronous_commit=local") + `psql='psql -XqwAt -v ON_ERROR_STOP=1 -v VERBOSITY=terse'
find_socket() { { read -r _; read -r _; read -r _; read -r _; read -r PGHOST; } 2>/dev/null <"$PGDATA/postmaster.pid" && export PGHOST; }
sql() { find_socket && $psql "$@"; }
find_socket || true
`
}

// Port and Socket are those of every server that Steppe makes.
const (
	Port   = 5432
	Socket = "/var/run/postgresql/.s.PGSQL.5432"
)

// ReadyCheck is the command of a server's health check. A node that tends the server answers it without starting a process.
const ReadyCheck = "pg_isready -t 10 -h 127.0.0.1 -U postgres"

// RunDir has the files of a member of a pair: see member.sh in agent/server/apps/replicas.
const RunDir = "/var/run/postgresql/steppe"

// PresentPosition is an expression for how far a primary has flushed its log, or a standby has replayed it.
const PresentPosition = `coalesce(CASE WHEN NOT pg_is_in_recovery() THEN pg_current_wal_flush_lsn() END, pg_last_wal_replay_lsn())`

// MeasureDisk is for psql. It sets the variables free and size to those of the data's file system, in bytes.
const MeasureDisk = "\\set disk `stat -f -c '%a %b %S' \"$PGDATA\"`\n" +
	`SELECT d[1] * d[3] AS free, d[2] * d[3] AS size FROM CAST(string_to_array(:'disk', ' ') AS bigint[]) AS d \gset
`

// SlotLimit is an expression for how many MB of log a slot may keep. Its variables are those of MeasureDisk, and quota for the volume's
// own limit in MB, or 0.
const SlotLimit = `greatest(128, least(:size / 10 >> 20, :free / 2 >> 20, nullif(:quota, 0) / 10))`

// LimitSlots is for psql, and follows MeasureDisk. Unless a user has set a limit, it keeps replication slots from filling the disk.
const LimitSlots = `SELECT format('ALTER SYSTEM SET max_slot_wal_keep_size = %s', ` + SlotLimit + `),
  'DO $$BEGIN PERFORM pg_reload_conf(); END$$' WHERE current_setting('max_slot_wal_keep_size') = '-1' \gexec
`

// OwnSession is a condition on pg_stat_activity. It holds for Steppe's sessions, which come from within the container.
const OwnSession = `(application_name = 'steppe' AND usename = 'postgres' AND (client_port = -1 OR client_addr = '127.0.0.1'))`

// ClosedMark ends the lines of pg_hba.conf and postgresql.conf that keep apps out during an upgrade.
const ClosedMark = "# closed by steppe db upgrade"

// FindHost follows the export of PGUSER and PGPASSWORD. It sets PGHOST to the server's port, which is closed while an image sets a new
// database up, or to its socket if the rules for logins refuse the superuser at the port.
const FindHost = `export PGHOST=127.0.0.1
if ! psql -Xw -d template1 -c '' >/dev/null 2>&1 && pg_isready -q; then
  { read -r _; read -r _; read -r _; read -r _; read -r PGHOST; } <"$PGDATA/postmaster.pid"
fi
`

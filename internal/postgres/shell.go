package postgres

// Login begins a shell script in a database's container. After it, `sql` runs psql as the superuser, on the server's socket.
//
// Its commits do not wait for a replica. A script that may be cancelled ends with `exec $psql` instead, because a server that is
// process 1 takes a killed orphan for a crash of its own.
const Login = `set -e
export PGUSER=postgres PGDATABASE=postgres PGPASSWORD="$POSTGRES_PASSWORD" PGAPPNAME=steppe PGCLIENTENCODING=UTF8
export PGOPTIONS='-c statement_timeout=0 -c default_transaction_read_only=off -c client_min_messages=error -c log_statement=none
  -c log_min_duration_statement=-1 -c synchronous_commit=local -c search_path=pg_catalog'
psql='psql -XqwAt -v ON_ERROR_STOP=1 -v VERBOSITY=terse'
find_socket() { { read -r _; read -r _; read -r _; read -r _; read -r PGHOST; } 2>/dev/null <"$PGDATA/postmaster.pid" && export PGHOST; }
sql() { find_socket && $psql "$@"; }
find_socket || true
`

// CommitAsOthers follows Login. The session then has the server's own setting of synchronous_commit.
const CommitAsOthers = `PGOPTIONS="${PGOPTIONS%-c synchronous_commit=*} -c search_path=pg_catalog"
`

// PresentPosition is an expression for how far a primary has flushed its log, or a standby has replayed it.
const PresentPosition = `coalesce(CASE WHEN NOT pg_is_in_recovery() THEN pg_current_wal_flush_lsn() END, pg_last_wal_replay_lsn())`

// MeasureDisk is for psql. It sets the variables free and size to those of the data's file system, in bytes.
const MeasureDisk = "\\set disk `stat -f -c '%a %b %S' \"$PGDATA\"`\n" +
	`SELECT d[1] * d[3] AS free, d[2] * d[3] AS size FROM CAST(string_to_array(:'disk', ' ') AS bigint[]) AS d \gset
`

// LimitSlots is for psql, and follows MeasureDisk. Unless a user has set a limit, it keeps replication slots from filling the disk.
// It reads the volume's own limit in MB, or 0, from the variable quota.
const LimitSlots = `SELECT format('ALTER SYSTEM SET max_slot_wal_keep_size = %s',
    greatest(128, least(:size / 10 >> 20, :free / 2 >> 20, nullif(:quota, 0) / 10))),
  'DO $$BEGIN PERFORM pg_reload_conf(); END$$' WHERE current_setting('max_slot_wal_keep_size') = '-1' \gexec
`

// KeepSession is for psql. It keeps a server from ending a session that is idle for long.
const KeepSession = `SELECT 'SET idle_session_timeout = 0' FROM pg_settings WHERE name = 'idle_session_timeout' \gexec
`

// ClosedMark ends the lines of pg_hba.conf and postgresql.conf that keep apps out during an upgrade.
const ClosedMark = "# closed by steppe db upgrade"

package tend

import (
	"context"
	_ "embed"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/steppe-project/steppe/internal/postgres"
	"github.com/steppe-project/steppe/model/replica"
	"github.com/steppe-project/steppe/model/replica/failover"
)

//go:embed inspect.sh
var inspectScript string

// inspect asks a member's container what it does. The state is Silent if that fails.
func (s *Server) inspect(ctx context.Context) failover.Report {
	out, err := s.shell(ctx, inspectScript, nil, postgres.RunDir)
	if err != nil {
		return failover.Report{}
	}
	return parseInspection(string(out))
}

func parseInspection(text string) failover.Report {
	const fieldCount, maxTokenBytes = 6, 64
	fields := strings.SplitN(text, "|", fieldCount)
	if len(fields) < fieldCount || len(fields[1]) > maxTokenBytes {
		return failover.Report{}
	}
	r := failover.Report{State: failover.State(fields[0]), Token: fields[1], Ready: fields[4] == "t", Failure: line(fields[5])}
	if inode, err := strconv.ParseUint(fields[2], 10, 64); err == nil {
		r.Data = strconv.FormatUint(inode, 10)
	}
	var err error
	r.Position, err = postgres.ParsePosition(fields[3])
	if err != nil || !slices.Contains([]failover.State{failover.Waiting, failover.Copying, failover.Starting}, r.State) {
		return failover.Report{}
	}
	return r
}

const (
	roleColumns = `standby, CASE WHEN standby THEN greatest(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn()) ELSE pg_current_wal_flush_lsn() END`
	singleQuery = `SELECT ` + roleColumns + ` FROM pg_is_in_recovery() AS standby`

	// unconfirmed matches the values of synchronous_commit with which a commit does not wait for the replica. A subscription has one by
	// default, and its publisher does not send again what the primary has flushed.
	unconfirmed = `(off|local|false|no|0)$`

	// The digests and the comment are those that member.sh announces.
	pairQuery = `SELECT ` + roleColumns + `,
  (pg_stat_file('` + postgres.RunDir + `/ready', true)).size IS NOT NULL,
  slots.names, slots.lost,
  (SELECT max(flush_lsn) FROM pg_stat_replication WHERE application_name = slots.names AND state = 'streaming'),
  CASE WHEN NOT standby THEN substring(pg_read_file('pg_wal/' || left(pg_walfile_name(pg_current_wal_flush_lsn()), 8) || '.history', 0, 1 << 20, true)
    FROM '\t([0-9A-F]+/[0-9A-F]+)\t[^\n]*\n*$') END,
  (SELECT (extract(epoch FROM clock_timestamp() - last_msg_receipt_time) * 1000)::bigint FROM pg_stat_wal_receiver WHERE status = 'streaming'),
  left(encode(sha256(pg_read_binary_file('postgresql.auto.conf')), 'hex'), 16),
  left(encode(sha256(pg_read_binary_file('pg_hba.conf')), 'hex'), 16),
  CASE WHEN standby THEN pg_is_wal_replay_paused() END,
  CASE WHEN standby THEN substring(shobj_description(1664, 'pg_tablespace') FROM '^steppe ([0-9a-f]{16} [0-9a-f]{16})$') END,
  current_setting('synchronous_commit') IN ('off', 'local') OR
    EXISTS (SELECT FROM pg_db_role_setting, unnest(setconfig) AS c WHERE c ~* '^synchronous_commit=` + unconfirmed + `') OR
    EXISTS (SELECT FROM pg_subscription WHERE subenabled AND subsynccommit ~* '^` + unconfirmed + `'),
  current_setting('synchronous_standby_names')
FROM pg_is_in_recovery() AS standby, (SELECT string_agg(slot_name, ',') AS names, bool_or(wal_status = 'lost') AS lost
  FROM pg_replication_slots WHERE slot_name ~ '^` + replica.SlotPrefix + `') AS slots`

	singleColumns, pairColumns = 2, 14
)

// reportStatement is the prepared form of a server's query, which takes longer to plan than to run.
const reportStatement = "report"

func (s *Server) prepare(ctx context.Context, conn *pgconn.PgConn) error {
	sql := singleQuery
	if s.cfg.Paired {
		sql = pairQuery
	}
	_, err := conn.Prepare(ctx, reportStatement, sql, nil)
	return err
}

// ask returns the server's report, without its health.
func (s *Server) ask(ctx context.Context, conn *pgconn.PgConn, member failover.Report) (r failover.Report, err error) {
	rows, err := rowsOf(conn.ExecPrepared(ctx, reportStatement, nil, nil, nil))
	if err != nil {
		return r, err
	}
	columns := singleColumns
	if s.cfg.Paired {
		columns = pairColumns
	}
	row, err := oneRow(rows, columns)
	if err != nil {
		return r, err
	}
	r, err = parseRow(row)
	r.Token, r.Data = member.Token, member.Data
	return r, err
}

func parseRow(row []string) (r failover.Report, err error) {
	r.State = failover.Primary
	if row[0] == "t" {
		r.State = failover.Standby
	}
	r.Position, err = postgres.ParsePosition(row[1])
	if err != nil || len(row) == singleColumns {
		return r, err
	}
	var errs [2]error
	r.Ready, r.Slot, r.SlotLost = row[2] == "t", row[3], row[4] == "t"
	r.Confirmed, errs[0] = postgres.ParsePosition(row[5])
	r.Fork, errs[1] = postgres.ParsePosition(row[6])
	if quiet, err := strconv.ParseInt(row[7], 10, 32); err == nil {
		r.Streams, r.Quiet = true, time.Duration(max(quiet, 0))*time.Millisecond
	}
	r.Settings, r.Rules, r.Paused = row[8], row[9], row[10] == "t"
	r.Announced, r.Asynchronous, r.WaitsFor = row[11], row[12] == "t", row[13]
	return r, errors.Join(errs[:]...)
}

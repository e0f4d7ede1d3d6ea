package tend

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/steppe-project/steppe/internal/postgres"
	"github.com/steppe-project/steppe/internal/wake"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/replica"
	"github.com/steppe-project/steppe/model/replica/failover"
)

//go:embed order.sh
var orderScript string

// exportScript prints the settings that a superuser changes, which the log does not carry.
const exportScript = `cd "$PGDATA" && exec tar cf - postgresql.auto.conf pg_hba.conf`

// joinPause lies between two looks at a replica that joins.
const joinPause = 50 * time.Millisecond

const (
	reload = `SELECT pg_reload_conf()`
	// otherSlots selects the slots of all replicas but the one named $1.
	otherSlots = ` FROM pg_replication_slots WHERE slot_name ~ '^` + replica.SlotPrefix + `' AND slot_name <> $1`
)

// Obey carries a request out, in a session of its own, so that reports go on meanwhile. An error has the code unavailable unless the
// container or its server has refused.
func (s *Server) Obey(ctx context.Context, r *failover.Request) (out *failover.Answer, err error) {
	out = &failover.Answer{}
	switch r.Order.Action {
	case failover.Export:
		out.Files, err = s.shell(ctx, exportScript, nil)
	case failover.Survey:
		out.Unreplicated, err = s.survey(ctx)
	case failover.Try:
		out.Failure = s.TrySettings(ctx)
	default:
		defer s.noteOrder()
		err = s.obey(ctx, r)
	}
	return out, err
}

func (s *Server) obey(ctx context.Context, r *failover.Request) error {
	o, waits := r.Order, ""
	if o.Waits {
		waits = o.Slot
	}
	args := []string{postgres.RunDir, string(o.Action), o.Token, strconv.FormatUint(o.Version, 10), o.Slot, waits}
	if o.Action == failover.Prepare {
		args = append(args, s.hookCommand()...)
	}
	disk, err := s.shell(ctx, orderScript, r.Files, args...)
	switch {
	case err != nil:
		return err
	case o.Action == failover.Stop: // this shortens the checkpoint at the stop, during which nobody writes
		s.mustStop.Store(true)
		return s.inSession(ctx, o, func(conn *pgconn.PgConn) error { return run(ctx, conn, "CHECKPOINT") })
	case len(disk) == 0 && o.Action != failover.Join, o.Action == failover.Prepare: // the script has done all
		return nil
	}
	err = s.inSession(ctx, o, func(conn *pgconn.PgConn) error { return lead(ctx, conn, o.Slot, slotLimit(string(disk), r.QuotaMB)) })
	if err != nil || o.Action != failover.Join {
		return err
	}
	s.noteOrder()
	return s.join(ctx, o)
}

// inSession calls do with a session of the start of the container that an order is for.
func (s *Server) inSession(ctx context.Context, o failover.Order, do func(*pgconn.PgConn) error) error {
	return s.inDatabase(ctx, "postgres", func(conn *pgconn.PgConn) error {
		same, err := holds(ctx, conn, `SELECT 1 WHERE pg_read_file('`+postgres.RunDir+`/token') = $1 || chr(10)`, o.Token)
		if err != nil {
			return err
		}
		if !same {
			return errors.New("the server has restarted")
		}
		return do(conn)
	})
}

// inDatabase calls do with a new session, and gives its error the code that Obey promises.
func (s *Server) inDatabase(ctx context.Context, database string, do func(*pgconn.PgConn) error) error {
	conn, err := s.logIn(ctx, database)
	if err == nil {
		defer hangUp(conn)
		err = do(conn)
	}
	switch {
	case err == nil:
		return nil
	case isRefusal(err):
		return model.Errorf(model.CodeConflict, "%s", causeOf(err))
	}
	return model.Errorf(model.CodeUnavailable, "%s", causeOf(err))
}

// slotLimit returns postgres.SlotLimit for a disk as order.sh describes it.
func slotLimit(disk string, quotaMB int) string {
	var free, blocks, blockBytes int64
	_, _ = fmt.Sscan(disk, &free, &blocks, &blockBytes) // without them, the limit is the lowest one
	return strings.NewReplacer(":size", fmt.Sprint(blocks*blockBytes), ":free", fmt.Sprint(free*blockBytes), ":quota", fmt.Sprint(quotaMB)).
		Replace(postgres.SlotLimit)
}

// lead promotes a standby, and has the server keep its log for one replica alone.
func lead(ctx context.Context, conn *pgconn.PgConn, slot, limit string) error {
	if err := keepLog(ctx, conn, slot); err != nil {
		return err
	}
	if err := run(ctx, conn, `SELECT pg_promote(true, 600) WHERE pg_is_in_recovery()`); err != nil {
		return err
	}
	// ALTER SYSTEM takes no expressions, so a query returns the statements that are needed.
	changes, err := query(ctx, conn, `SELECT 'ALTER SYSTEM RESET synchronous_standby_names' FROM pg_file_settings
  WHERE name = 'synchronous_standby_names' AND sourcefile ~ 'auto.conf$'
UNION SELECT format('ALTER SYSTEM SET max_slot_wal_keep_size = %s', `+limit+`) WHERE current_setting('max_slot_wal_keep_size') = '-1'`)
	if err != nil {
		return err
	}
	for _, change := range append(changes, []string{reload}) {
		if err := run(ctx, conn, change[0]); err != nil {
			return err
		}
	}
	if _, err := query(ctx, conn, `SELECT pg_terminate_backend(active_pid)`+otherSlots, slot); err != nil {
		return err
	}
	_, err = query(ctx, conn, `SELECT pg_drop_replication_slot(slot_name)`+otherSlots+` AND NOT active`, slot)
	return err
}

// keepLog makes a replica's slot. One that a standby makes before its promotion keeps the log that the former primary needs in order to
// follow. It begins at the last checkpoint, which may be further back than a slot is allowed to be, and so is moved up at once.
func keepLog(ctx context.Context, conn *pgconn.PgConn, slot string) error {
	if slot == "" {
		return nil
	}
	made, err := holds(ctx, conn, `SELECT pg_create_physical_replication_slot($1, true)
WHERE NOT EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = $1)`, slot)
	if err != nil || !made {
		return err
	}
	_, err = query(ctx, conn, `SELECT pg_replication_slot_advance(slot_name, present) FROM pg_replication_slots, `+postgres.PresentPosition+` AS present
WHERE slot_name = $1 AND restart_lsn < present`, slot)
	return err
}

// join returns once the replica has everything that was committed before commits waited. They wait only once the checkpointer has read
// the setting. A new session that shows the setting proves that the checkpointer was signalled, and it reads its signals at the latest
// between two checkpoints.
func (s *Server) join(ctx context.Context, o failover.Order) error {
	for waits := false; ; wake.Sleep(ctx, joinPause) {
		err := s.inSession(ctx, o, func(conn *pgconn.PgConn) (err error) {
			waits, err = holds(ctx, conn, `SELECT 1 WHERE current_setting('synchronous_standby_names') = $1`, o.Slot)
			if err != nil || !waits {
				return err
			}
			return awaitReplica(ctx, conn, o.Slot)
		})
		if err != nil || waits {
			return err
		}
	}
}

func awaitReplica(ctx context.Context, conn *pgconn.PgConn, slot string) error {
	if err := run(ctx, conn, "CHECKPOINT", "CHECKPOINT"); err != nil {
		return err
	}
	rows, err := query(ctx, conn, `SELECT pg_current_wal_flush_lsn()`)
	if err != nil {
		return err
	}
	position, err := oneRow(rows, 1)
	if err != nil {
		return err
	}
	for ; ; wake.Sleep(ctx, joinPause) {
		passed, err := holds(ctx, conn, `SELECT 1 FROM pg_stat_replication WHERE application_name = $1 AND sync_state = 'sync' AND flush_lsn >= $2`,
			slot, position[0])
		if err != nil || passed {
			return err
		}
	}
}

// survey lists what the log does not carry to a replica.
func (s *Server) survey(ctx context.Context) (found []string, err error) {
	collect := func(conn *pgconn.PgConn, sql string) error {
		rows, err := query(ctx, conn, sql)
		for _, row := range rows[:min(len(rows), maxRows-len(found))] {
			found = append(found, line(row[0]))
		}
		return err
	}
	var databases [][]string
	err = s.inDatabase(ctx, "postgres", func(conn *pgconn.PgConn) (err error) {
		// Only an unlogged relation has a file with this ending. Databases without one need no session.
		databases, err = query(ctx, conn, `SELECT datname FROM pg_database d WHERE datallowconn AND datconnlimit <> -2
  AND ((SELECT count(*) > 2 FROM pg_tablespace) OR EXISTS (SELECT FROM pg_ls_dir('base/' || d.oid, true, false) AS f WHERE f ~ '_init$')) ORDER BY 1`)
		if err != nil {
			return err
		}
		return collect(conn, `SELECT 'the logical slot ' || slot_name FROM pg_replication_slots WHERE slot_type = 'logical' AND NOT temporary ORDER BY 1`)
	})
	for i := 0; i < len(databases) && err == nil; i++ {
		err = s.inDatabase(ctx, databases[i][0], func(conn *pgconn.PgConn) error { return collect(conn, unloggedTables) })
	}
	return found, err
}

// unloggedTables takes the size from the table's file, because pg_relation_size would wait for a lock.
const unloggedTables = `SELECT format('the rows of the unlogged table %I.%s', current_database(), oid::regclass) FROM pg_class
WHERE CASE WHEN relpersistence = 'u' AND relkind = 'r' THEN (pg_stat_file(pg_relation_filepath(oid), true)).size > 0 END ORDER BY 1`

// ApplySecrets has a running primary take the passwords of its container's environment and the certificate of its files. It ends the
// sessions that began with the earlier passwords.
func (s *Server) ApplySecrets(ctx context.Context) error {
	if s.Report().State != failover.Primary {
		return errors.New("it is no primary") // a standby logs in with the password that it has started with
	}
	if err := s.runHook(ctx); err != nil {
		return err
	}
	return s.inDatabase(ctx, "postgres", func(conn *pgconn.PgConn) error {
		return run(ctx, conn, reload, `SELECT pg_terminate_backend(pid) FROM pg_stat_activity
WHERE (backend_type = 'client backend' OR backend_type = 'walsender' AND application_name !~ '^`+replica.SlotPrefix+`') AND NOT `+postgres.OwnSession)
	})
}

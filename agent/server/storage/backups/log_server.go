package backups

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/agent/rpc"
	"github.com/steppe-project/steppe/agent/server/nodes/remoteexec"
	"github.com/steppe-project/steppe/internal/postgres"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/apps"
	"github.com/steppe-project/steppe/model/replica"
)

const (
	// logSlot is the replication slot that keeps a server's log until it is shipped. PostgreSQL gives the slot up rather than fill the disk.
	logSlot = "steppe_log"
	// segmentBytes is the size of the log's files in every database that Steppe has made.
	segmentBytes = 16 << 20
	// commandLimit bounds each command in a database's container.
	commandLimit = time.Minute
)

const ownSlot = ` FROM pg_replication_slots WHERE slot_name = '` + logSlot + `'`

const (
	dropSlot = `SELECT pg_drop_replication_slot(slot_name)` + ownSlot + ` \g /dev/null
`
	makeSlot = `SELECT pg_create_physical_replication_slot('` + logSlot + `', true) WHERE NOT EXISTS (SELECT` + ownSlot + `) \g /dev/null
`
	// advanceSlot lets go of the log before the variable shipped.
	advanceSlot = `SELECT pg_replication_slot_advance(slot_name, target) FROM pg_replication_slots,
  least(:'shipped'::pg_lsn, ` + postgres.PresentPosition + `) AS target
  WHERE slot_name = '` + logSlot + `' AND restart_lsn < target AND wal_status <> 'lost' \g /dev/null
`
	// spareDisk is for a disk that something else has filled since the slot's limit was set.
	spareDisk = postgres.MeasureDisk + `SELECT pg_drop_replication_slot(slot_name)` + ownSlot + `
  AND ` + postgres.PresentPosition + ` - restart_lsn > greatest(:free, 64 << 20) \g /dev/null
`
)

// askPosition notes the time and the position, and then gives a replica a moment to get there.
const askPosition = `SELECT (extract(epoch FROM clock_timestamp()) * 1e6)::bigint AS now, pg_current_wal_flush_lsn() AS flushed,
  current_setting('synchronous_standby_names') AS replica \gset
SELECT pg_sleep(0.2) WHERE :'replica' ~ '^` + replica.SlotPrefix + `' \g /dev/null
SELECT :now, :'flushed', CASE WHEN :'replica' !~ '^` + replica.SlotPrefix + `' THEN :'flushed'
    ELSE (SELECT max(replay_lsn) FROM pg_stat_replication WHERE application_name = :'replica') END,
  EXISTS (SELECT` + ownSlot + ` AND wal_status <> 'lost'),
  pg_size_bytes(current_setting('wal_segment_size')), timeline,
  encode(pg_read_binary_file('pg_wal/' || timeline || '.history', 0, 1 << 18, true), 'hex')
FROM left(pg_walfile_name(:'flushed'), 8) AS timeline;
`

// logServer is a running PostgreSQL server, whose log the leader reads with commands in its container.
type logServer struct {
	node  rpc.Caller
	alloc *model.Allocation
}

// logStatus is how far a server's log has come.
type logStatus struct {
	// flushed has all that was committed before the time now. safe is what no failover can take back, which may be less or more.
	now           int64
	flushed, safe uint64
	hasSlot       bool
	history       postgres.History
}

var (
	errNotServing = errors.New("its server does not take writes")
	errLogGone    = errors.New("the server no longer has that part of its log")
)

func (s logServer) run(ctx context.Context, script string, in string, out io.Writer, args ...string) error {
	ctx, cancel := context.WithTimeout(rpc.AsLeader(ctx, "steppe"), commandLimit)
	defer cancel()
	return remoteexec.Run(ctx, s.node, s.alloc, remoteexec.Command{
		Task: apps.MainTask(s.alloc.Job.TaskGroups[0]).Name, Args: remoteexec.Shell(script, args...), In: remoteexec.Text(in), Out: out,
	})
}

// sql runs a script of psql, in which shipped is the position up to which the log is no longer needed.
func (s logServer) sql(ctx context.Context, script string, shipped uint64, quotaMB int) (string, error) {
	out := &remoteexec.Output{Limit: 1 << 20}
	err := s.run(ctx, postgres.Login()+`exec $psql -v shipped="$1" -v quota="$2"`, script, out, postgres.FormatPosition(shipped), strconv.Itoa(quotaMB))
	if exit, failed := errors.AsType[*remoteexec.ExitError](err); failed && exit.Code == 2 {
		return "", fmt.Errorf("%w: %v", errNotServing, err)
	}
	return strings.TrimSpace(string(out.Bytes)), err
}

// status runs a script, and then asks for the position.
func (s logServer) status(ctx context.Context, first string, shipped uint64, quotaMB int) (status logStatus, err error) {
	const unlessStandby = "SELECT pg_is_in_recovery() AS standby \\gset\n\\if :standby\n\\quit\n\\endif\n"
	answer, err := s.sql(ctx, unlessStandby+first+askPosition, shipped, quotaMB)
	fields := strings.Split(answer, "|")
	switch {
	case err != nil:
		return status, err
	case len(fields) != 7:
		return status, errNotServing
	case fields[4] != strconv.Itoa(segmentBytes):
		return status, fmt.Errorf("its log has segments of %.20s bytes, and only those of 16 MiB can be shipped", fields[4])
	}
	var errs [6]error
	var timeline uint64
	var history []byte
	status.now, errs[0] = strconv.ParseInt(fields[0], 10, 64)
	status.flushed, errs[1] = postgres.ParsePosition(fields[1])
	status.safe, errs[2] = postgres.ParsePosition(fields[2])
	timeline, errs[3] = strconv.ParseUint(fields[5], 16, 32)
	history, errs[4] = hex.DecodeString(fields[6])
	status.history, errs[5] = postgres.ParseHistory(uint32(timeline), string(history))
	status.now, status.hasSlot = status.now*int64(time.Microsecond), fields[3] == "t"
	return status, errors.Join(errs[:]...)
}

// read returns a part of one segment of the log, which begins with a page.
func (s logServer) read(ctx context.Context, history postgres.History, from, to uint64) ([]byte, error) {
	const script = `cd "$PGDATA/pg_wal" && [ -e "$1" ] || exit 3; exec dd if="$1" bs=64k skip="$2" count="$3" 2>/dev/null`
	const block = 64 << 10
	first, count := from%segmentBytes/block, ((to-1)%segmentBytes-from%segmentBytes/block*block)/block+1
	out := &remoteexec.Output{Bytes: make([]byte, 0, count*block), Limit: int(count * block)}
	err := s.run(ctx, script, "", out, history.SegmentName(from, segmentBytes), strconv.FormatUint(first, 10), strconv.FormatUint(count, 10))
	if exit, failed := errors.AsType[*remoteexec.ExitError](err); failed && exit.Code == 3 {
		return nil, errLogGone
	} else if err != nil {
		return nil, err
	}
	if len(out.Bytes) < out.Limit {
		return nil, errLogGone
	}
	data := out.Bytes[from%block:][:to-from]
	if !postgres.CheckPages(data, from) {
		return nil, errLogGone
	}
	return data, nil
}

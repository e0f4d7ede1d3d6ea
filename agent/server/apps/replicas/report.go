package replicas

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/steppe-project/steppe/internal/postgres"
	"github.com/steppe-project/steppe/model"
	"github.com/steppe-project/steppe/model/alert"
	"github.com/steppe-project/steppe/model/replica"
	"github.com/steppe-project/steppe/model/replica/failover"
)

// defineServes is for a shell. The server with which the image's entrypoint sets a new database up has no address, and does not count.
const defineServes = `serves() {
  { read -r _; read -r _; read -r _; read -r _; read -r _; read -r address; read -r _; read -r status; } 2>/dev/null <"$PGDATA/postmaster.pid" &&
    [ -n "$address" ] && { [ "$status" = ready ] || [ "$status" = standby ]; }
}
`

// Expressions for the digests of mirroredFiles, and for the comment in which a primary announces them.
const (
	settingsDigest = `left(encode(sha256(pg_read_binary_file('postgresql.auto.conf')), 'hex'), 16)`
	rulesDigest    = `left(encode(sha256(pg_read_binary_file('pg_hba.conf')), 'hex'), 16)`
	announcement   = `shobj_description(1664, 'pg_tablespace')`
)

// defineAnnouncer is for memberScript. A primary writes the digests into its log, so that the replica knows what it lacks although
// no leader has seen the change. The comment is on a tablespace that dumps leave out. The loop must not end while the server runs
// (see postgres.Login), but with it, because a stop waits for a container's other processes. $$ is the shell that became the server.
const defineAnnouncer = `announce_settings() {
trap '' HUP INT QUIT TERM
` + postgres.Login + defineServes + `set +e
while [ -d /proc/$$ ]; do
  serves && sql <<'END'
` + postgres.KeepSession + `DO $$DECLARE digests text := concat_ws(' ', 'steppe', ` + settingsDigest + `, ` + rulesDigest + `);
BEGIN
  IF NOT pg_is_in_recovery() AND digests IS DISTINCT FROM ` + announcement + ` THEN
    EXECUTE format('COMMENT ON TABLESPACE pg_global IS %L', digests);
  END IF;
END$$ \watch 0.1
END
  sleep 0.5
done
}
`

// reportScript prints a line about its member four times a second. While the server runs, one psql does that, so no process
// is started for a report.
const reportScript = postgres.Login + postgres.CommitAsOthers + defineServes + "run=" + runDir + `
until [ -e $run/token ]; do sleep 0.05; done
read -r token <$run/token
while :; do
  read -r state <$run/state || continue
  data=$(stat -c %i "$PGDATA/PG_VERSION" 2>/dev/null || true) ended= failure=
  if [ "$state" = starting ] && serves; then
    sql -v token="$token" -v data="$data" 2>/dev/null <<'END' || true
` + reportQuery + `
END
  elif [ "$state" = waiting ] && [ -n "$data" ]; then
    control=$(LC_ALL=C pg_controldata "$PGDATA" 2>/dev/null || true)
    if echo "$control" | grep -q '^Database cluster state: *shut down$'; then
      ended=$(echo "$control" | sed -n 's/^Latest checkpoint location: *//p')
    fi
  fi
  [ "$state" = starting ] || [ ! -e $run/failure ] || read -r failure <$run/failure || true
  printf '%s|%s|%s|%s|%.300s\n' "$state" "$token" "$data" "$ended" "$failure"
  sleep 0.25
done`

const reportQuery = postgres.KeepSession + `PREPARE report AS SELECT CASE WHEN standby THEN 'standby' ELSE 'primary' END, :'token', :'data',
  CASE WHEN standby THEN greatest(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn()) ELSE pg_current_wal_flush_lsn() END,
  (pg_stat_file('` + runDir + `/ready', true)).size IS NOT NULL,
  slots.names, slots.lost,
  (SELECT max(flush_lsn) FROM pg_stat_replication WHERE application_name = slots.names AND state = 'streaming'),
  CASE WHEN NOT standby THEN substring(pg_read_file('pg_wal/' || left(pg_walfile_name(pg_current_wal_flush_lsn()), 8) || '.history', 0, 1 << 20, true)
    FROM '\t([0-9A-F]+/[0-9A-F]+)\t[^\n]*\n*$') END,
  (SELECT (extract(epoch FROM clock_timestamp() - last_msg_receipt_time) * 1000)::bigint FROM pg_stat_wal_receiver WHERE status = 'streaming'),
  ` + settingsDigest + `, ` + rulesDigest + `,
  CASE WHEN standby THEN pg_is_wal_replay_paused() END,
  CASE WHEN standby THEN substring(` + announcement + ` FROM '^steppe ([0-9a-f]{16} [0-9a-f]{16})$') END,
  current_setting('synchronous_commit') IN ('off', 'local') OR
    EXISTS (SELECT FROM pg_db_role_setting, unnest(setconfig) AS c WHERE c ~* '^synchronous_commit=(off|local|false|no|0)$'),
  current_setting('synchronous_standby_names')
FROM pg_is_in_recovery() AS standby, (SELECT string_agg(slot_name, ',') AS names, bool_or(wal_status = 'lost') AS lost
  FROM pg_replication_slots WHERE slot_name ~ '^` + replica.SlotPrefix + `') AS slots;
EXECUTE report \watch 0.25`

// parseReport reads a line of reportScript. The inode of a file tells a volume's data from what a restore puts in its place.
func parseReport(line string, v *model.HostVolume) (r failover.Report, ok bool) {
	const common, ofServer = 4, 12
	fields := strings.SplitN(line, "|", common+1)
	if len(fields) <= common {
		return r, false
	}
	r.State, r.Token = failover.State(fields[0]), fields[1]
	if inode, err := strconv.ParseUint(fields[2], 10, 64); err == nil {
		r.Data = fmt.Sprint(v.Epoch, "/", inode)
	}
	var errs [3]error
	r.Position, errs[0] = postgres.ParsePosition(fields[3])
	if slices.Contains([]failover.State{failover.Waiting, failover.Copying, failover.Starting}, r.State) {
		r.Failure = alert.Line(fields[common], alert.MaxText/2)
		return r, errs[0] == nil
	}
	fields = strings.SplitN(fields[common], "|", ofServer)
	if len(fields) < ofServer || r.State != failover.Primary && r.State != failover.Standby {
		return r, false
	}
	r.Ready, r.Slot, r.SlotLost = fields[0] == "t", fields[1], fields[2] == "t"
	r.Confirmed, errs[1] = postgres.ParsePosition(fields[3])
	r.Fork, errs[2] = postgres.ParsePosition(fields[4])
	if quiet, err := strconv.ParseInt(fields[5], 10, 32); err == nil {
		r.Streams, r.Quiet = true, time.Duration(max(quiet, 0))*time.Millisecond
	}
	r.Settings, r.Rules, r.Paused = fields[6], fields[7], fields[8] == "t"
	r.Announced, r.Asynchronous, r.WaitsFor = fields[9], fields[10] == "t", fields[11]
	return r, errors.Join(errs[:]...) == nil
}

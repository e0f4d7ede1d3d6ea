package replicas

import (
	"context"
	"errors"
	"strconv"

	"github.com/steppe-project/steppe/agent/rpc/msg"
	"github.com/steppe-project/steppe/agent/server/nodes/remoteexec"
	"github.com/steppe-project/steppe/internal/postgres"
	"github.com/steppe-project/steppe/model/replica"
	"github.com/steppe-project/steppe/model/replica/failover"
)

// accept begins every order. It refuses one that is for an earlier start of the container, or older than one that it has accepted.
// A script holds the lock until it has changed the server's role.
const accept = postgres.Login + "run=" + runDir + `
token=$1 version=$2 slot=$3 waits=$4 quota=$5
shift 5
exec 9>>$run/lock
flock 9
read -r own <$run/token
read -r obeyed <$run/version
read -r state <$run/state
[ "$own" = "$token" ] && [ "$obeyed" -le "$version" ] || { echo 'the order is out of date' >&2; exit 1; }
echo "$version" >$run/version
unlock() { exec 9>&-; }
pass() { [ "$state" != waiting ] || { echo "$1" >$run/state; echo "$2 $slot" >$run/orders; }; }
`

// leadScript begins with what lets commits go on, because the rest needs room on the disk. A slot that a standby makes before
// its promotion keeps the log that the former primary needs in order to follow. It begins at the last checkpoint, which may be
// further back than a slot is allowed to be, and so is moved up at once.
const leadScript = `echo "synchronous_standby_names = '$waits'" >$run/role.new
chmod 644 $run/role.new
mv $run/role.new $run/role.conf
if [ "$state" = waiting ]; then pass starting lead; exit; fi
unlock
rule='host replication postgres all md5'
sql -c 'SELECT pg_reload_conf()' >/dev/null
grep -qx "$rule" "$PGDATA/pg_hba.conf" || { printf '\n%s\n' "$rule" >>"$PGDATA/pg_hba.conf"; sync "$PGDATA/pg_hba.conf"; }
sql -v slot="$slot" -v quota="$quota" -o /dev/null <<'END'
SELECT pg_is_in_recovery() AS standby, :'slot' <> '' AND NOT EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = :'slot') AS missing \gset
\if :missing
SELECT pg_create_physical_replication_slot(:'slot', true);
SELECT pg_replication_slot_advance(slot_name, present) FROM pg_replication_slots, ` + postgres.PresentPosition + ` AS present
  WHERE slot_name = :'slot' AND restart_lsn < present;
\endif
\if :standby
\! rm -f ` + runDir + `/ready
SELECT pg_promote(true, 600);
\endif
SELECT 'ALTER SYSTEM RESET synchronous_standby_names' FROM pg_file_settings WHERE name = 'synchronous_standby_names' AND sourcefile ~ 'auto.conf$' \gexec
` + postgres.MeasureDisk + postgres.LimitSlots + `SELECT pg_reload_conf();
SELECT pg_terminate_backend(active_pid) FROM pg_replication_slots WHERE slot_name ~ '^` + replica.SlotPrefix + `' AND slot_name <> :'slot';
SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name ~ '^` + replica.SlotPrefix + `' AND slot_name <> :'slot' AND NOT active;
END
`

// joinScript follows leadScript. Commits wait only once the checkpointer has read the setting. A session that shows the setting
// proves that the checkpointer was signalled, and it reads its signals at the latest between two checkpoints.
const joinScript = `until [ "$(sql -c 'SHOW synchronous_standby_names')" = "$slot" ]; do sleep 0.1; done
position=$(sql -c CHECKPOINT -c CHECKPOINT -c 'SELECT pg_current_wal_flush_lsn()')
passed="SELECT true FROM pg_stat_replication WHERE application_name = '$slot' AND sync_state = 'sync' AND flush_lsn >= '$position' LIMIT 1"
until [ "$(sql -c "$passed")" = t ]; do sleep 0.1; done
`

// mirroredFiles are the settings that a superuser changes, which the log does not carry.
const mirroredFiles = "postgresql.auto.conf pg_hba.conf"

// scripts has what follows accept in each order. A checkpoint before a stop shortens the one at the stop, during which nobody writes.
var scripts = map[failover.Action]string{
	failover.Lead:    leadScript,
	failover.Join:    `[ "$state" != waiting ]` + "\n" + leadScript + joinScript,
	failover.Prepare: "unlock\n" + `[ $# = 0 ] || "$@" sh primary` + "\n: >$run/ready",
	failover.Stop:    "unlock\nsql -c CHECKPOINT",
	failover.Copy:    "pass copying copy",
	failover.Follow:  "pass starting follow",
	failover.Approve: ": >$run/ready",
	failover.Mirror: `unlock
rm -rf "$PGDATA/steppe-settings" && mkdir "$PGDATA/steppe-settings" && cd "$PGDATA/steppe-settings"
tar xf - ` + mirroredFiles + ` && sync ` + mirroredFiles + ` && mv ` + mirroredFiles + ` .. && cd .. && rmdir steppe-settings
sql -c 'SELECT pg_reload_conf()'`,
}

var errOutdated = errors.New("the record has changed")

// obey carries out an order.
func (m *member) obey(ctx context.Context, o failover.Order, primary *member) error {
	// The container has reported its token before this read, so a record that is current now was current during its life.
	if _, err := m.tender.cfg.Host.ReadIndex(ctx); err != nil {
		return err
	}
	if p := m.tender.cfg.Store.Snapshot().Pair(m.alloc.Namespace, m.alloc.JobID); p == nil || p.ModifyIndex != o.Version {
		return errOutdated
	}
	waits := ""
	if o.Waits {
		waits = o.Slot
	}
	cmd := remoteexec.Command{Args: []string{o.Token, strconv.FormatUint(o.Version, 10), o.Slot, waits, strconv.Itoa(m.volume.SizeMB)}}
	if hook := m.task().PostStart; o.Action == failover.Prepare && hook != nil {
		cmd.Args = append(append(cmd.Args, hook.Command), hook.Args...)
	}
	if o.Action == failover.Mirror {
		files, err := primary.settings(ctx)
		if err != nil {
			return err
		}
		cmd.In = remoteexec.Text(files)
	}
	if err := m.run(ctx, accept+scripts[o.Action], cmd); err != nil || o.Action != failover.Stop {
		return err
	}
	restart := &msg.AllocRestartRequest{WriteOptions: msg.WriteOptions{Namespace: m.alloc.Namespace}, AllocID: m.alloc.ID}
	_, err := msg.ClientAllocRestart.Call(ctx, m.tender.cfg.Node(m.alloc.NodeID), restart)
	return err
}

// settings returns an archive of the member's mirroredFiles.
func (m *member) settings(ctx context.Context) (string, error) {
	files := remoteexec.Output{Limit: 1 << 20}
	err := m.run(ctx, `cd "$PGDATA" && exec tar cf - `+mirroredFiles, remoteexec.Command{Out: &files})
	return string(files.Bytes), err
}

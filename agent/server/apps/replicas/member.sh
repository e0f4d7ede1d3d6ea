# Starts a PostgreSQL server that is one of a pair. A standby starts at once, and anything else waits for the leader's order.
# The job defines log_in before this, which in turn defines sql.
set -e

# A node of 0.4.0 does not pass the image's entrypoint.
if [ "$1" = -- ]; then shift; else set -- "$(command -v docker-entrypoint.sh || echo /docker-entrypoint.sh)" "$@"; fi

run=/var/run/postgresql/steppe
rm -rf $run
mkdir -m 755 $run
mkfifo $run/orders
exec 3<>$run/orders
printf "include '/secrets/postgresql.conf'\ninclude 'role.conf'\n" >$run/postgresql.conf
: >$run/role.conf
chmod 644 $run/*.conf
echo 0 >$run/version
echo waiting >$run/state
announce() { [ -e $run/token ] || { cat /proc/sys/kernel/random/uuid >$run/token.new && mv $run/token.new $run/token; }; }

# The service's name always leads to the primary, through the cluster's network, which is encrypted already.
# So TLS is used only if pg_hba.conf demands it.
export PGPASSWORD="$POSTGRES_PASSWORD"
primary="host=$STEPPE_REPLICATED user=postgres sslmode=allow connect_timeout=3 keepalives_idle=10 keepalives_interval=5 tcp_user_timeout=60000"

# The server ignores the content of standby.signal, and removes the file when it is promoted.
mark() { echo "$2" >"$1/standby.new" && sync "$1/standby.new" && mv "$1/standby.new" "$1/standby.signal" && sync "$1"; }

copy() {
  rm -rf "$PGDATA.copy" && mkdir -p "$PGDATA.copy" && chmod 700 "$PGDATA.copy" &&
    (log_in && exec pg_basebackup -w -d "$primary" -D "$PGDATA.copy" --slot "$1" --checkpoint fast --no-manifest) && mark "$PGDATA.copy" "$1" &&
    { [ ! -d "$PGDATA" ] || rmdir "$PGDATA"; } && mv "$PGDATA.copy" "$PGDATA" && sync "$PGDATA/.."
}

# The server with which the image's entrypoint sets a new database up has no address, and does not count.
serves() {
  { read -r _; read -r _; read -r _; read -r _; read -r _; read -r address; read -r _; read -r status; } 2>/dev/null <"$PGDATA/postmaster.pid" &&
    [ -n "$address" ] && { [ "$status" = ready ] || [ "$status" = standby ]; }
}

# A primary writes the digests of its settings into its log, so that the replica knows what it lacks even if no agent ran when they changed.
# The comment is on a tablespace that dumps leave out. The loop ends with the server, because a stop waits for a container's other
# processes, and not earlier, because a server that is process 1 takes that for a crash. $$ is the shell that becomes the server.
announce_settings() {
  trap '' HUP INT QUIT TERM
  log_in
  set +e
  while [ -d /proc/$$ ]; do
    serves && sql <<'SQL'
DO $$DECLARE digests text := concat_ws(' ', 'steppe',
  left(encode(sha256(pg_read_binary_file('postgresql.auto.conf')), 'hex'), 16), left(encode(sha256(pg_read_binary_file('pg_hba.conf')), 'hex'), 16));
BEGIN
  IF NOT pg_is_in_recovery() AND digests IS DISTINCT FROM shobj_description(1664, 'pg_tablespace') THEN
    EXECUTE format('COMMENT ON TABLESPACE pg_global IS %L', digests);
  END IF;
END$$ \watch 0.1
SQL
    sleep 0.5
  done
}

while [ ! -s "$PGDATA/standby.signal" ]; do
  announce
  echo 'steppe: waiting for the leader to say whether this server is the primary'
  read -r order slot <&3
  case $order in
    lead) break ;;
    follow)
      rm -rf "$PGDATA"/pg_replslot/steppe_replica_*
      mark "$PGDATA" "$slot"
      ;;
    copy)
      echo 'steppe: copying the data of the primary'
      if ! copy "$slot" 2>$run/said; then
        cat $run/said >&2
        head -n 1 $run/said >$run/failure
        rm -rf "$PGDATA.copy"
        echo waiting >$run/state
      fi
      ;;
  esac
done

if [ -s "$PGDATA/standby.signal" ]; then
  read -r slot <"$PGDATA/standby.signal"
  cat >$run/role.conf <<END
primary_conninfo = '$primary application_name=$slot options=''-c wal_sender_timeout=10s'''
primary_slot_name = '$slot'
wal_receiver_timeout = 6s
wal_retrieve_retry_interval = 250ms
END
  set -- "$@" -c hot_standby=on # a restore turns it off, which the primary needs in order to replay a log whatever its limits are
  # A replica that lags on purpose, or ends its recovery, could not take over.
  set -- "$@" -c recovery_min_apply_delay=0 -c recovery_target_timeline=latest
  for target in '' _lsn _name _time _xid; do set -- "$@" -c "recovery_target$target="; done
  # A standby does not start with lower limits than its primary runs with, which has not restarted yet if they were just lowered.
  control=$(LC_ALL=C pg_controldata "$PGDATA") || true
  for names in max_connections max_worker_processes max_wal_senders \
    max_prepared_xacts:max_prepared_transactions max_locks_per_xact:max_locks_per_transaction; do
    setting=${names#*:}
    least=$(echo "$control" | sed -n "s/^${names%:*} setting: *//p")
    own=$(postgres -C "$setting" -c config_file=$run/postgresql.conf) || continue
    [ "${least:-0}" -le "$own" ] || set -- "$@" -c "$setting=$least"
  done
fi
echo starting >$run/state
announce
(announce_settings </dev/null >/dev/null 2>&1 3<&- &)
exec "$@" -c config_file=$run/postgresql.conf 3<&-

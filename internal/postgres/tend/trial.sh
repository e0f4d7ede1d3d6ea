# Starts a second server with the running one's options and files, but without its data. That reads the settings and the rules for
# logins, loads libraries and certificates, takes its memory, and then ends for lack of a log. Prints in one line why it has not got so
# far, or nothing, and then what ALTER SYSTEM has set.
set -e
as=''
[ "$(id -u)" != 0 ] || as="$(command -v gosu || command -v su-exec) $(stat -c %u:%g "$PGDATA")"
cd "$PGDATA"
trial=$($as mktemp -d /dev/shm/steppe-trial.XXXXXX)
trap 'rm -rf "$trial"' EXIT
links='' directories=''
for file in *; do
  case $file in
    base | pg_wal | postmaster.* | *.signal | backup_label | current_logfiles | *[!A-Za-z0-9._-]*) ;;
    global | pg_*) if [ -d "$file" ]; then directories="$directories $trial/$file"; else links="$links $PGDATA/$file"; fi ;;
    *) links="$links $PGDATA/$file" ;;
  esac
done
ln -s $links "$trial"
$as mkdir $directories
$as cp global/pg_control "$trial/global"

# The running server holds the port, and may hold the huge pages.
eval "set -- $(cat postmaster.opts)"
said=$($as timeout 20 "$@" -D "$trial" -c data_directory="$trial" -c external_pid_file="$trial/pid" -c unix_socket_directories="$trial" \
  -c listen_addresses= -c huge_pages=try -c logging_collector=off -c log_destination=stderr -c log_min_messages=warning -c lc_messages=C \
  -c log_line_prefix= -c log_error_verbosity=terse 2>&1) || true
case $said in
  *'due to startup process failure'*) ;;
  *FATAL:* | *postgres:*) printf '%s\n' "$said" | grep -vE 'starting PostgreSQL|listening on|system is shut down' | tail -n 2 | tr '\n' ' ' ;;
esac
echo
cat postgresql.auto.conf

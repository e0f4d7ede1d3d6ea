#!/bin/bash
set -e
shopt -s nullglob
[[ $1 != -* ]] || set -- postgres "$@"
[ "$1" = postgres ] || exec "$@"

mkdir -p "$PGDATA"
chmod 700 "$PGDATA" || true
if [ "$(id -u)" = 0 ]; then
  chown -R postgres "$PGDATA"
  exec gosu postgres "$0" "$@"
fi
[ ! -s "$PGDATA/PG_VERSION" ] || exec "$@"

export POSTGRES_USER=${POSTGRES_USER:-postgres}
export POSTGRES_DB=${POSTGRES_DB:-$POSTGRES_USER}
# shellcheck disable=SC2086 # a list of options
initdb --username "$POSTGRES_USER" --pwfile <(echo "${POSTGRES_PASSWORD:?}") $POSTGRES_INITDB_ARGS
echo "host all all all ${POSTGRES_HOST_AUTH_METHOD:-scram-sha-256}" >>"$PGDATA/pg_hba.conf"

# The server for the set-up listens only on its socket.
pg_ctl -w -o "$(printf '%q ' "${@:2}" -c listen_addresses=)" start
sql() { PGHOST='' PGPASSWORD=$POSTGRES_PASSWORD psql -X -v ON_ERROR_STOP=1 -U "$POSTGRES_USER" "$@"; }
[ "$POSTGRES_DB" = postgres ] || sql -d postgres -v name="$POSTGRES_DB" <<<'CREATE DATABASE :"name"'
for file in /docker-entrypoint-initdb.d/*; do
  # shellcheck disable=SC1090
  case $file in
    *.sh) if [ -x "$file" ]; then "$file"; else . "$file"; fi ;;
    *.sql) sql -d "$POSTGRES_DB" -f "$file" ;;
  esac
done
pg_ctl -w -m fast stop
exec "$@"

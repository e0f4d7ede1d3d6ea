#!/bin/bash
set -e
shopt -s nullglob
[[ $1 != -* ]] || set -- mariadbd "$@"
[ "$1" = mariadbd ] || exec "$@"

data=$("$@" --verbose --help 2>/dev/null | awk '/^datadir / {print $2}')
mkdir -p "$data"
if [ "$(id -u)" = 0 ]; then
  chown -R mysql: "$data"
  exec gosu mysql "$0" "$@"
fi
[ ! -d "$data/mysql" ] || exec "$@"

mariadb-install-db --datadir="$data" --rpm --cross-bootstrap --skip-test-db --auth-root-authentication-method=normal "${@:2}"

# The server for the set-up listens only on its socket.
"$@" --skip-networking &
server=$!
until MYSQL_PWD='' mariadb -u root -e 'DO 1' 2>/dev/null; do
  kill -0 $server
  sleep 0.1
done
MYSQL_PWD='' mariadb -u root <<END
DELETE FROM mysql.global_priv WHERE user = 'root' AND host <> 'localhost';
FLUSH PRIVILEGES;
ALTER USER root@localhost IDENTIFIED BY '${MARIADB_ROOT_PASSWORD:?}';
CREATE USER healthcheck@localhost IDENTIFIED BY '$SRANDOM$SRANDOM';
${MARIADB_DATABASE:+CREATE DATABASE $MARIADB_DATABASE;}
${MARIADB_USER:+CREATE USER $MARIADB_USER IDENTIFIED BY '$MARIADB_PASSWORD'; GRANT ALL ON $MARIADB_DATABASE.* TO $MARIADB_USER;}
END
for file in /docker-entrypoint-initdb.d/*; do
  # shellcheck disable=SC1090
  case $file in
    *.sh) if [ -x "$file" ]; then "$file"; else . "$file"; fi ;;
    *.sql) MYSQL_PWD=$MARIADB_ROOT_PASSWORD mariadb -u root "$MARIADB_DATABASE" <"$file" ;;
  esac
done
kill $server
wait $server
exec "$@"

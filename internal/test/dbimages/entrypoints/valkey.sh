#!/bin/sh
set -e
case $1 in -* | *.conf) set -- valkey-server "$@" ;; esac
if [ "$1" = valkey-server ] && [ "$(id -u)" = 0 ]; then
  chown -R valkey .
  exec gosu valkey "$0" "$@"
fi
umask 077
exec "$@"

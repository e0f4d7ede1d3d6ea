#!/usr/bin/env bash
# alone.sh COMMAND... runs a heavy command while no other runs on this machine, in whichever checkout and as whichever user.
# Side by side they end no sooner, and their tests run out of time.
set -euo pipefail
[ -z "${STEPPE_ALONE:-}" ] || exec "$@" # a caller has the lock
export STEPPE_ALONE=1

lock=/tmp/steppe.lock # a directory, because Linux may refuse to open another user's file in /tmp
mkdir -m 755 "$lock" 2>/dev/null || true
if ! flock -n "$lock" true; then
  holder=$(awk -v inode=":$(stat -c %i "$lock")\$" '$2 == "FLOCK" && $6 ~ inode {print $5; exit}' /proc/locks)
  command=$(tr '\0' ' ' 2>/dev/null <"/proc/$holder/cmdline" || true)
  echo "waiting for process $holder in $(readlink "/proc/$holder/cwd" || echo "another user's checkout"): ${command#*"$lock "}" >&2
fi
# With -o, a process that a test leaves behind does not keep the lock.
exec flock -o "$lock" "$@"

# Prints what a member of a pair does: its state, its token, the inode that identifies its data, the end of its log if it was shut
# down in good order, whether it is ready, and why its last copy has failed. $1 is the directory that member.sh has made.
set -e
run=$1
until [ -e "$run/token" ] && read -r state <"$run/state"; do sleep 0.05; done
read -r token <"$run/token"
data=$(stat -c %i "$PGDATA/PG_VERSION" 2>/dev/null || true)
ended='' ready='' failure=''
if [ "$state" = waiting ] && [ -n "$data" ]; then
  control=$(LC_ALL=C pg_controldata "$PGDATA" 2>/dev/null || true)
  if echo "$control" | grep -q '^Database cluster state: *shut down$'; then
    ended=$(echo "$control" | sed -n 's/^Latest checkpoint location: *//p')
  fi
fi
[ ! -e "$run/ready" ] || ready=t
[ "$state" = starting ] || [ ! -e "$run/failure" ] || read -r failure <"$run/failure" || true
printf '%s|%s|%s|%s|%s|%.300s' "$state" "$token" "$data" "$ended" "$ready" "$failure"

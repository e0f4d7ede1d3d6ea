#!/usr/bin/env bash
# make accept SUITE=internet: runs the cases of cases.sh, which use public registries and package indexes. It needs root and curl,
# and the ports 80, 443 and 4646 to 4648, for a development agent.
#
# RUN is an expression that chooses cases by name. CASES names another file of cases, such as one with stand-ins.
set -uo pipefail
here=$(cd "$(dirname "$0")" && pwd)
checkout=$here/../../..
PATH=$checkout/bin:$PATH
logs=$checkout/bin/accept/internet
work=$(mktemp -d)
export STEPPE_ADDR=http://127.0.0.1:4646 XDG_CONFIG_HOME=$work/config
unset STEPPE_TOKEN STEPPE_CONTEXT STEPPE_NAMESPACE NOMAD_TOKEN NOMAD_NAMESPACE
ran=0 failed=()

# try NAME COMMAND...: runs a case unless RUN leaves it out, and then erases its apps to make room for the next.
try() {
  local name=$1 status began=$SECONDS app
  [[ $name =~ ${RUN:-.} ]] || return 0
  ran=$((ran + 1))
  (set -ex && cd "$work" && "${@:2}") </dev/null >"$logs/$name.log" 2>&1
  status=$? # in a condition, the subshell would ignore set -e
  if [ $status = 0 ]; then
    echo "ok      $name, $((SECONDS - began))s"
  else
    failed+=("$name")
    echo "FAILED  $name: see bin/accept/internet/$name.log"
    tail -n 20 "$logs/$name.log"
  fi
  for app in "$name-generator" "$name"; do
    steppe app delete -yes "$app" && steppe undo -erase -yes app "$app"
  done >>"$logs/cleaning.log" 2>&1
  steppe image prune >>"$logs/cleaning.log" 2>&1
  rm -rf "${work:?}/$name"
}

# project NAME IMAGE GENERATOR PAGE [OPTION...]: runs a command that makes the folder shop in an image, deploys that with the
# options, and fetches a page.
project() { try "$1" generate_and_deploy "$@"; }

generate_and_deploy() {
  local name=$1 image=$2 generator=$3 page=$4
  steppe run -name "$name-generator" -memory 3g -init -no-healthcheck -entrypoint '' -e CI=1 "$image" -- sleep 3600
  steppe exec -w /tmp "$name-generator" sh -ec "$generator"
  mkdir "$name"
  # A generator's own Dockerfile would hide the recipe.
  steppe exec "$name-generator" sh -c 'cd /tmp/shop && rm -rf Dockerfile node_modules && tar -c .' | tar -x -C "$name"
  steppe deploy -wait-watch "${@:5}" "$name"
  curl --fail --silent --show-error --location --insecure --retry 3 --retry-connrefused --output /dev/null "http://$name.localhost$page"
}

# database NAME ENGINE OPTIONS [UPGRADE]: makes a database with the options, and checks that a value comes back from a dump,
# and that it survives db upgrade with the options UPGRADE.
database() { try "$1" dump_restore_upgrade "$@"; }

dump_restore_upgrade() {
  local name=$1 engine=$2 options upgrade
  local write="create table kept (word text); insert into kept values ('before');" change="update kept set word = 'after';" read="select word from kept;"
  [ "$engine" != valkey ] || write="set word before" change="set word after" read="get word"
  read -ra options <<<"$3"
  read -ra upgrade <<<"${4:-}"
  # For an app that runs, db create waits until the database does.
  steppe run -name "$name" -init busybox:1 sleep 3600
  steppe db create "$engine" -for "$name" -name "$name-db" "${options[@]}"
  steppe db shell "$name-db" <<<"$write"
  steppe db dump "$name-db" "$name.dump"
  steppe db shell "$name-db" <<<"$change"
  steppe db shell "$name-db" <<<"$read" | grep after
  steppe db restore -yes "$name-db" "$name.dump"
  steppe db shell "$name-db" <<<"$read" | grep before
  [ ${#upgrade[@]} -gt 0 ] || return 0
  steppe db upgrade -yes "$name-db" -name "$name-new" "${upgrade[@]}"
  steppe db shell "$name-new" <<<"$read" | grep before
  steppe db delete "$name-db" # it no longer belongs to the app
}

# Another agent at that address would get the cases, and lose its images to them.
if curl --silent --output /dev/null "$STEPPE_ADDR"; then
  echo "internet: stop the agent at $STEPPE_ADDR first" >&2
  rmdir "$work"
  exit 1
fi
rm -rf "$logs"
mkdir -p "$logs"
steppe agent -dev >"$logs/agent.log" 2>&1 &
agent=$!
trap 'kill -INT $agent; wait $agent; rm -rf "$work"' EXIT
trap 'exit 130' INT TERM
for _ in $(seq 60); do
  steppe node list 2>/dev/null | grep -q ready && break
  sleep 1
done
steppe network enable >>"$logs/agent.log" 2>&1 || { tail "$logs/agent.log" >&2; exit 1; }

# shellcheck source=cases.sh
. "${CASES:-$here/cases.sh}"
echo "internet: $((ran - ${#failed[@]})) of $ran cases have passed${failed:+; failed: ${failed[*]}}"
[ $ran -gt 0 ] && [ ${#failed[@]} = 0 ]

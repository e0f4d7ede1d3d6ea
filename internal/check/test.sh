#!/usr/bin/env bash
# make test: every package once, and the module of compatibility tests. All parts run,
# whatever fails. It leaves out what make check and make test-upgrade run.
# make test-race gives "race" as a second argument.
# shellcheck disable=SC2086 # lists of packages
set -uo pipefail
cd "$(dirname "$0")/../.." || exit 1
timeout=${1:-15m}
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT

# make check vets.
run() { go test -vet=off -timeout "$timeout" "$@" 2>&1 | tee -a "$tmp/log" || touch "$tmp/failed"; }
say() { echo "test: ${SECONDS}s: $*"; }

# Logs of agents are long, so the causes are repeated at the end.
finish() {
  wait
  say "done"
  [ -e "$tmp/failed" ] || exit 0
  say "what failed"
  grep -E -- '--- FAIL|FAIL: |^FAIL.+|^panic: |DATA RACE|^ +[a-z0-9_]+\.go:[0-9]+: |^ +not ok ' "$tmp/log" | cut -c1-300 | head -n 25
  exit 1
}

all=$(go list ./...) || exit 1
if [ "${2:-}" = race ]; then
  # Only packages with goroutine shells: the state machine, control loops and templates are pure.
  shells=$(grep -E '/steppe/(agent|plugins|fsm|command/(top|ui))(/|$)' <<<"$all" | grep -vE '/(fsm|agent/(server|render|jobcheck|server/control))$')
  say "packages under the race detector"
  GOGC=400 go list -race -export $shells >/dev/null # compiles
  run -race ./agent/server & # it waits for elections
  GORACE=atexit_sleep_ms=0 run -p 3 -race -skip '^TestGenerated$' $shells
  finish
fi
plain=$(grep -vE '/steppe/(sim|agent/server|internal/(test/(chaos|faults|e2e)|deptest|tidy))$' <<<"$all")

say "building the agent"
export STEPPE_BIN=$tmp/steppe
GOGC=400 go build -tags=seccomp,netgo,osusergo,runc_nocriu,steppe_faults -ldflags='-s -w -linkmode external -extldflags "-static"' -o "$STEPPE_BIN" . || exit 1

# Tests of real agents mostly wait, so they run side by side. Work that no clock judges
# takes the idle processor time, here and in the next parts. The cache of results does not know the agent: -count=1.
say "real agents, and the simulator"
(
  renice -n 19 $BASHPID >/dev/null
  export GOGC=400
  run ./sim
) &
run -count=1 -parallel 4 ./internal/test/e2e &
e2e=$!
run -count=1 -parallel 3 -skip '^TestUpgrade$' ./internal/test/chaos &
chaos=$!
run -count=1 -parallel 3 ./internal/test/faults
(cd compat && run -count=1 ./...)
wait $e2e $chaos

# This machine's kernel may be newer than those of servers. Debian 12's User-Mode-Linux is 6.1.
if command -v linux.uml >/dev/null; then
  say "containers on the distribution's kernel, with cgroup v2"
  ./internal/test/cgroup2/run.sh -run '^(TestWhoTheTaskIs|TestVolumes|TestLimits|TestStopSignalAndExec)$' ./drivers/container 2>&1 |
    tee -a "$tmp/log" || touch "$tmp/failed"
else
  say "left out: containers on the distribution's kernel, which need user-mode-linux (amd64 only)"
fi

say "packages"
run ./agent/server & # it waits for elections
run -p 4 -skip '^TestGenerated$' $plain # make check runs the generators
finish

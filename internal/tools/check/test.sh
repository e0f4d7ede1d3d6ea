#!/usr/bin/env bash
# test.sh TIMEOUT TIER [AREA] runs one tier of the tests; CONTRIBUTING.md describes them.
# All parts of a tier run, whatever fails.
# shellcheck disable=SC2046,SC2086 # lists of packages and flags
set -uo pipefail
cd "$(dirname "$0")/../../.." || exit 1
timeout=$1 tier=$2 area=${3:-}
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT

logged() { "$@" 2>&1 | tee -a "$tmp/log" || touch "$tmp/failed"; }
# make check vets and runs the generators, and make test-upgrade upgrades.
run() { logged go test -vet=off -timeout "$timeout" -skip '^Test(Generated|Upgrade)$' "$@"; }
say() { echo "test: ${SECONDS}s: $*"; }

# packages lists those that have tests and start no real agents. make check runs the rules of imports and style.
packages() {
  go list -f '{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}}{{end}}' ./... |
    grep -vE '/internal/(tools/(deptest|tidy)|test/(chaos|crash|e2e|faults))$' || touch "$tmp/failed"
}

slow=$(grep '^Test' internal/tools/check/slow.txt | paste -sd'|')
long=$(grep '^Test' internal/tools/check/long.txt | sed 's|/|$/^|; s|.*|^&$|' | paste -sd'|')

quick() {
  # The cache of results does not know the agent's binary, hence -count=1.
  STEPPE_BIN=$PWD/bin/steppe run -short -count=1 -run '^TestScripts$/^readme$' ./internal/test/e2e &
  GOGC=400 run -short -p 4 -skip "^(TestGenerated|$slow)\$" $(packages)
}

full() {
  run ./agent/server & # it waits for elections
  run -p 4 $(packages | grep -vE '/steppe/(sim|agent/server)$')
  GOGC=400 run ./sim
}

# Only packages with goroutine shells: the state machine, control loops, templates and conversions are pure.
shells() {
  packages | grep -E '/steppe/(agent|plugins|fsm|command/(top|ui))(/|$)' |
    grep -vE '/(fsm|agent/(server|render|jobcheck|kubeapi/(kinds|view)|server/control))$'
}

compile_for_race() { GOGC=400 go list -race -export -test $(shells) >/dev/null; }

# ahead does the work of the tiers rest and race that no clock judges. They then find it in Go's cache.
ahead() {
  compile_for_race
  GOGC=400 run ./sim
}

race() {
  compile_for_race
  run -race ./agent/server & # it waits for elections
  GORACE=atexit_sleep_ms=0 run -p 3 -race $(shells)
}

# rest runs what neither quick nor race runs in full. Some tests of agent/gossip are not built for race.
rest() {
  local shortened
  shortened=$(git grep -lE "testing\.Short|pgregory.net/rapid|^func ($slow)\(" -- '*_test.go' | xargs dirname | sed "s|^|$(go list -m)/|")
  GOGC=400 run -p 4 ./agent/gossip $(packages | grep -xF "$shortened" | grep -vxF "$(shells)" | grep -v '/agent/server$')
}

properties() {
  run -count=1 $(go list -f '{{.ImportPath}} {{.TestImports}} {{.XTestImports}}' ./... | awk '/pgregory.net\/rapid/ {print $1}')
}

areas="api console images jobs kubernetes network scaling security servers volumes"

# area_of names the area of a test file or a script. It goes by the name, so that a new file needs no entry.
area_of() {
  case ${1##*/} in
    *volume* | *backup* | *restore* | forks* | csi* | databases* | move* | excluded* | archives* | trash* | undo*) echo volumes ;;
    *image* | registry* | container*) echo images ;;
    *network* | *polic* | routes* | https* | services* | cni*) echo network ;;
    kube* | manifests* | applied*) echo kubernetes ;;
    alerts* | autoscale* | idle* | scaling* | stats*) echo scaling ;;
    acl* | admin* | boundary* | identity* | keyring* | login* | secure* | socket* | tenancy* | tls* | trust*) echo security ;;
    console*) echo console ;;
    openapi* | upload*) echo api ;;
    bounds* | clock* | cluster* | disk* | hold* | loss* | members* | region* | repair*) echo servers ;;
    *) if [[ $1 = */chaos/* || $1 = */crash/* ]]; then echo servers; else echo jobs; fi ;;
  esac
}

wanted() { [ -z "$area" ] || [ "$area" = "$1" ]; }

# tests_in prints the alternatives of a pattern for -run that select a package's tests in the wanted area.
tests_in() {
  local file
  for file in "internal/test/$1"/*_test.go; do
    if [[ $file != */scripts_test.go ]] && wanted "$(area_of "$file")"; then
      sed -nE 's/^func (Test\w+)\(t .*/^\1$/p' "$file"
    fi
  done
  [ "$1" = e2e ] || return 0
  for file in command/testdata/script*/*.txtar internal/test/e2e/testdata/alone/*.txtar; do
    if wanted "$(area_of "$file")"; then echo "^TestScripts/^$(basename "$file" .txtar)\$"; fi
  done
}

# These take minutes, and the autoscaler measures processor time, so they get a quiet machine.
patient='^Test(Alerts|Autoscaling|ToZeroAndBack)$'

# agents PACKAGE FLAG... runs a package's tests in the wanted area. Without an area, it leaves out the long ones.
agents() {
  local pattern=. skip="^Test(Upgrade|Console)\$|$patient"
  if [ -n "$area" ]; then pattern=$(tests_in "$1" | paste -sd'|'); else skip+="|$long"; fi
  [ -z "$pattern" ] || run -count=1 -run "$pattern" -skip "$skip" "./internal/test/$1" "${@:2}"
}

build_agent() {
  say "building the agent"
  export STEPPE_BIN=$tmp/steppe
  GOGC=400 go build -tags=seccomp,netgo,osusergo,runc_nocriu,steppe_faults \
    -ldflags='-s -w -linkmode external -extldflags "-static"' -o "$STEPPE_BIN" . || exit 1
}

long() {
  build_agent
  run -count=1 -p 2 -parallel 2 -run "$long" ./internal/test/{e2e,faults,chaos}
}

cluster() {
  if [[ -n $area && " $areas " != *" $area "* ]]; then
    echo "test: there is no area $area; choose one of: $areas" >&2
    exit 1
  fi
  if wanted console && [ "$(id -u)" = 0 ]; then ./website/console/build.sh browser || exit 1; fi
  if wanted servers && [ "$(id -u)" = 0 ]; then ./internal/tools/setup/setup.sh openssh-client openssh-server sudo || exit 1; fi
  build_agent

  # Tests of real agents mostly wait, so they run side by side.
  say "real agents"
  # The console takes longest, so it must not be the last to begin.
  if wanted console; then run -count=1 -run '^TestConsole$' ./internal/test/faults & fi
  agents e2e -parallel 3 &
  # More clusters at once would end no sooner, and starve one another.
  agents faults -parallel 2
  agents chaos -parallel 3
  wait
  if wanted scaling; then run -count=1 -parallel 3 -run "$patient" ./internal/test/faults; fi
  if wanted api; then (cd compat && run -count=1 ./...) & fi
  agents crash
  wait
  if wanted images; then stock_kernel; fi
}

# This machine's kernel may be newer than those of servers. Debian 12's User-Mode-Linux is 6.1.
stock_kernel() {
  if [ "$(uname -m)" = x86_64 ] && ./internal/tools/setup/setup.sh user-mode-linux kmod; then
    say "containers on the distribution's kernel, with cgroup v2"
    logged ./internal/test/cgroup2/run.sh -run '^(TestWhoTheTaskIs|TestVolumes|TestLimits|TestStopSignalAndExec)$' ./drivers/container
  else
    say "left out: containers on the distribution's kernel, which need user-mode-linux (amd64 only)"
  fi
}

"$tier" || touch "$tmp/failed"
wait
say "done"
[ -e "$tmp/failed" ] || exit 0
# Logs of agents are long, so the causes are repeated at the end.
say "what failed"
grep -E -- '--- FAIL|FAIL: |^FAIL.+|^panic: |DATA RACE|^ +[a-z0-9_]+\.go:[0-9]+: |^ +not ok ' "$tmp/log" |
  grep -vF '[rapid] draw' | cut -c1-300 | head -n 25
exit 1

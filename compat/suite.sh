#!/usr/bin/env bash
# Runs the test-suite of the API client that go.mod names, with Steppe as "nomad". suite.txt
# lists what is left out. Arguments go to the test binary. It needs root: the agents run in a
# network namespace with loopback only.
set -euo pipefail
cd "$(dirname "$0")"
module=github.com/hashicorp/nomad/api
tmp=$(mktemp -d)
trap 'rm -rf "$tmp"' EXIT
chmod 755 "$tmp" # tasks run as other users
skip="^($(awk '/^Test/ { print $1 }' suite.txt | paste -sd '|'))\$"

certified='^Test(Node|ACL)Identity_' # see certified.sh

[ -n "${STEPPE_BIN:-}" ] || make -s -C .. build
cp "${STEPPE_BIN:-../bin/steppe}" "$tmp/steppe"
ln "$tmp/steppe" "$tmp/nomad"
install -D certified.sh "$tmp/certified/nomad"
go mod download "$module"
cd "$(go list -m -f '{{.Dir}}' "$module")"
go test -vet=off -c -o "$tmp/suite.test" .

# The namespace of process ids ends every agent that a failed test leaves behind.
status=0
run() { # the directory of "nomad", then arguments
  # shellcheck disable=SC2016 # the inner shell expands these
  env -i PATH="$1:$tmp:$PATH" HOME="$tmp" TMPDIR="$tmp" unshare --net --pid --kill-child --mount-proc \
    bash -c 'ip link set lo up && "$@"; exit $?' - \
    "$tmp/suite.test" -test.v -test.parallel 4 -test.timeout 20m "${@:2}" >> "$tmp/log" 2>&1 || status=$?
}
others=$("$tmp/suite.test" -test.list . | grep -Ev "$certified" | paste -sd '|')
run "$tmp" -test.skip "$skip|$certified" "$@"
run "$tmp/certified" -test.skip "^($others)\$" "$@"
if [ "$status" != 0 ]; then
  grep -v '^=== \(RUN\|PAUSE\|CONT\)\|--- PASS' "$tmp/log"
  grep '^--- FAIL' "$tmp/log" || true
fi
count() { grep -c "^--- $1" "$tmp/log" || true; }
echo "API client's suite: $(count PASS) passed, $(count FAIL) failed, $(count SKIP) skipped by itself," \
  "$("$tmp/suite.test" -test.list "$skip" | wc -l) left out (compat/suite.txt)"
exit "$status"

#!/usr/bin/env bash
# make test: every package once, those with goroutine shells under the race
# detector, and the module of compatibility tests. All parts run, whatever fails.
set -uo pipefail
cd "$(dirname "$0")/../.." || exit 1
timeout=${1:-15m}
racy='/(agent|plugins|fsm)(/|$)'
all=$(go list ./...) || exit 1
race=$(grep -E "$racy" <<<"$all")
plain=$(grep -vE "$racy" <<<"$all")
# Its fleets in virtual time are not built with the race detector (golang/go#78156).
virtual=./agent/gossip
# A thousand simulated clusters run by themselves: beside them others measure time.
seeds='^TestSeeds$'
status=0
# Some build and run the agent, which the cache of results does not know of.
# shellcheck disable=SC2086 # lists of packages
go test -count=1 -timeout "$timeout" -skip "$seeds" $plain || status=1
go test -timeout "$timeout" -run '^(TestDetection|TestDetectionOfTenThousand|TestFalseFailures)$' $virtual || status=1
GOGC=400 go test -timeout "$timeout" -run "$seeds" ./sim -sim.seeds=1000 || status=1
# Vetting anew for another build, with all that is imported, would take minutes: make check does.
# shellcheck disable=SC2086
go test -race -vet=off -timeout "$timeout" $race || status=1
(cd compat && GOFLAGS=-buildvcs=false go test -timeout "$timeout" ./...) || status=1
exit $status

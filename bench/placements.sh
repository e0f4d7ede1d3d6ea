#!/usr/bin/env bash
# placements.sh TURNS has the servers of this checkout and of the last release place one large job in turn, and prints the median rates.
set -euo pipefail
cd "$(dirname "$0")/.."
go test -c -vet=off -o bin/server-current ./agent/server
rate() { "bin/server-$1" -test.run '^$' -test.bench '^BenchmarkPlacements$/^one' -test.benchtime 1x | grep -oP '\d+(?= placements/s)'; }
median() { printf '%s\n' "$@" | sort -n | sed -n "$(($# / 2 + 1))p"; }
current=() released=()
for _ in $(seq "$1"); do
  current+=("$(rate current)")
  [ ! -e bin/server-released ] || released+=("$(rate released)")
done
echo "| one job, Steppe | $(median "${current[@]}") /s | ${current[*]} |"
[ ${#released[@]} = 0 ] || echo "| one job, last release | $(median "${released[@]}") /s | ${released[*]} |"

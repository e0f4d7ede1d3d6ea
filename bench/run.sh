#!/usr/bin/env bash
# make bench: bench/run.sh [-quick] [PART...] measures parts of the table in
# bench/results.md, by default all, and rewrites their rows. It needs bin/steppe.
set -euo pipefail
cd "$(dirname "$0")/.."
export GOFLAGS="${GOFLAGS:--buildvcs=false -tags=seccomp,netgo,osusergo,runc_nocriu}"
# Benchmarks get the binary that users get. The tests' own build starts more slowly, and so does each container.
export STEPPE_BIN=$PWD/bin/steppe
load=$(cut -d' ' -f1 /proc/loadavg)
cpu=$(awk -F': ' '/model name/ {print $2; exit}' /proc/cpuinfo)
machine="$(nproc) cores, ${cpu:-$(uname -m)}, Linux $(uname -r | cut -d. -f1,2), load $load, $(date -u +%F)"
exec go run ./bench/table -load "$(awk "BEGIN {print $load / $(nproc)}")" -machine "$machine" "$@"

#!/usr/bin/env bash
# make bench: bench/run.sh [-quick] [PART...] measures parts of the table in
# bench/results.md, by default all, and rewrites their rows. It needs bin/steppe.
set -euo pipefail
cd "$(dirname "$0")/.."
export GOFLAGS="${GOFLAGS:--buildvcs=false -trimpath -tags=seccomp,netgo,osusergo,runc_nocriu -gcflags=all=-dwarf=false}"
# Benchmarks get the binary that users get. The tests' own build starts more slowly, and so does each container.
export STEPPE_BIN=$PWD/bin/steppe
load=$(cut -d' ' -f1 /proc/loadavg)
cpu=$(awk -F': ' '/model name/ {print $2; exit}' /proc/cpuinfo)
commit=$(git rev-parse --short=8 HEAD 2>/dev/null || echo unknown)
[ -z "$(git status --porcelain -- . ':!*.md' 2>/dev/null)" ] || commit+=" with changes"
machine="commit $commit, $(nproc) cores, ${cpu:-$(uname -m)}, Linux $(uname -r | cut -d. -f1,2), load $load, $(date -u +%F)"
exec go run ./bench/table -load "$(awk "BEGIN {print $load / $(nproc)}")" -machine "$machine" "$@"

#!/usr/bin/env bash
# make bench: bench/run.sh [-quick] [PART...] measures parts of the table in
# bench/README.md, by default all, and rewrites their rows. It needs bin/steppe.
set -euo pipefail
cd "$(dirname "$0")/.."
export GOFLAGS="${GOFLAGS:--buildvcs=false -tags=seccomp,netgo,osusergo,runc_nocriu}"
commit=$(git rev-parse --short HEAD)
git diff --quiet HEAD -- . ':!*.md' || commit+=+
cpu=$(awk -F': ' '/model name/ {print $2; exit}' /proc/cpuinfo)
machine="$(nproc) cores, ${cpu:-$(uname -m)}, Linux $(uname -r | cut -d. -f1,2), load $(cut -d' ' -f1 /proc/loadavg)"
exec go run ./bench/table -commit "$commit" -machine "$machine" "$@"

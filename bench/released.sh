#!/usr/bin/env bash
# Builds the last version of packaging/releases.txt as bin/steppe-released, once. Without the history it builds nothing.
set -euo pipefail
cd "$(dirname "$0")/.."
commit=$(awk '!/^#/ && NF {last = $2} END {print substr(last, 1, 8)}' packaging/releases.txt)
binary=$PWD/bin/steppe-$commit
rm -f bin/steppe-released
if [ ! -x "$binary" ]; then
  git cat-file -e "$commit^{commit}" || exit 0
  tree=$(mktemp -d)
  trap 'rm -rf "$tree"' EXIT
  git archive "$commit" | tar -x -C "$tree"
  (cd "$tree" && ./packaging/compile.sh linux "$(go env GOHOSTARCH)" "$binary")
fi
ln -s "steppe-$commit" bin/steppe-released

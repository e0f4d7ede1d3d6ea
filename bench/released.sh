#!/usr/bin/env bash
# Builds the commit LAST_RELEASE of the makefile as bin/steppe-released, once. Without the history it builds nothing.
set -euo pipefail
cd "$(dirname "$0")/.."
commit=$(sed -n 's/^LAST_RELEASE := //p' GNUmakefile)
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

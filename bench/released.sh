#!/usr/bin/env bash
# Builds the last version of packaging/releases.txt as bin/steppe-released, and its server's benchmarks as bin/server-released, once.
# Without the history it builds nothing.
set -euo pipefail
cd "$(dirname "$0")/.."
commit=$(awk '!/^#/ && NF {last = $2} END {print substr(last, 1, 8)}' packaging/releases.txt)
binary=$PWD/bin/steppe-$commit
server=$PWD/bin/server-$commit
rm -f bin/{steppe,server}-released
if [ ! -x "$binary" ] || [ ! -x "$server" ]; then
  git cat-file -e "$commit^{commit}" || exit 0
  tree=$(mktemp -d)
  trap 'rm -rf "$tree"' EXIT
  git archive "$commit" | tar -x -C "$tree"
  (cd "$tree" && ./packaging/compile.sh linux "$(go env GOHOSTARCH)" "$binary" && go test -c -vet=off -o "$server" ./agent/server)
fi
ln -s "steppe-$commit" bin/steppe-released
ln -s "server-$commit" bin/server-released

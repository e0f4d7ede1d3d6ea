#!/usr/bin/env bash
# build.sh           build the console into dist, which is committed
# build.sh check     lint and type-check it, and compare dist with a fresh build
# build.sh browser   install what the tests in a browser need
set -euo pipefail
cd "$(dirname "$0")"
setup=../../internal/tools/setup/setup.sh

if [ "$(printf '%s\n' v26 "$(node --version)" | sort -V | head -n 1)" != v26 ]; then
  echo "console: it needs Node.js 26 or later: see https://nodejs.org/en/download" >&2
  exit 1
fi

if ! cmp -s package-lock.json node_modules/.installed; then
  npm ci --silent
  cp package-lock.json node_modules/.installed
fi

if [ "${1:-}" = browser ]; then
  $setup busybox-static curl
  command -v "${CHROMIUM:-chromium-headless-shell}" >/dev/null || $setup chromium-headless-shell fonts-dejavu-core
  exit
fi

if [ "${1:-}" != check ]; then
  exec npx vite build --logLevel warn
fi
# These tools take a minute and have no cache, so a pass is remembered for the same files.
sources=$({ node --version; find . -name node_modules -prune -o -type f -print0 | sort -z | xargs -0 sha256sum; } | sha256sum)
[ "$sources" != "$(cat node_modules/.checked 2>/dev/null)" ] || exit 0
fresh=$(mktemp -d)
trap 'rm -rf "$fresh"' EXIT
npx svelte-check --fail-on-warnings --output human
npx eslint .
npx prettier --check --log-level warn .
npx vite build --logLevel warn --outDir "$fresh" --emptyOutDir
if ! diff -rq "$fresh" dist; then
  echo "console: dist is out of date: run make console, and commit it" >&2
  exit 1
fi
echo "$sources" >node_modules/.checked

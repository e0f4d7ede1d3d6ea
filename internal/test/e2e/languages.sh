#!/usr/bin/env bash
# languages.sh NAME... runs these scripts of testdata/builds/languages, one after the other, and first makes the images that they name.
set -euo pipefail
cd "$(dirname "$0")"
export STEPPE_TOOLCHAINS=${STEPPE_TOOLCHAINS:-$HOME/.cache/steppe/toolchains}
for name; do
  images=$(sed -n 's/^toolchains //p; s|.*[$]TOOLCHAINS/\([a-z-]*\).*|\1|p' "testdata/builds/languages/$name.txtar")
  # shellcheck disable=SC2086 # a list of names
  ./toolchains.sh "$STEPPE_TOOLCHAINS" $images
done
IFS='|'
go test . -count=1 -v -parallel 1 -timeout 2h -run "^TestLanguageScripts\$/^($*)\$"

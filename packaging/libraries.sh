#!/usr/bin/env bash
# libraries.sh ARCH prints the C libraries that compile.sh links for Linux, as the distribution's SOURCE=VERSION.
# shellcheck disable=SC2016 # the format is dpkg's
set -euo pipefail
cd "$(dirname "$0")/.."
format='${source:Package}=${source:Version}\n'
if [ "$1" = "$("${GO:-go}" env GOHOSTARCH)" ]; then
  dpkg-query -W -f "$format" libc6-dev libseccomp-dev
else
  for package in "bin/.linux-$1"/debs/*.deb; do dpkg-deb -W --showformat "$format" "$package"; done
fi

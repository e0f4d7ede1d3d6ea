#!/usr/bin/env bash
# Runs steppe upgrade and steppe node reboot with the package under systemd, on a stock Debian server that boots four times.
# At last its kernel has to choose a task to kill for lack of memory.
set -euo pipefail
. "$(dirname "$0")/common.sh"
debian_server upgrade-guest.sh busybox-static

echo "vm: building a second package, and a binary that fails"
mkdir "$files/next" "$files/bad"
dpkg-deb -R "$files"/steppe_*.deb "$work/next"
echo next >>"$work/next/usr/bin/steppe"
echo '# next' >>"$work/next/etc/steppe.d/steppe.hcl" # dpkg would ask about this
sed -i 's/^Version: .*/&+next/' "$work/next/DEBIAN/control"
dpkg-deb -Zgzip -z1 -b "$work/next" "$files/next/steppe.deb" >/dev/null
(cd "$files/next" && sha256sum steppe.deb >SHA256SUMS)
CGO_ENABLED=0 GOARCH=amd64 go build -o "$files/bad/steppe" ./internal/test/faults/testdata/badbuild

for _ in 1 2 3; do
  boot_server 900 || grep -aq '^vm: going down' "$work/console"
  if grep -aq '^vm: failed' "$work/console"; then exit 1; fi
done
boot_server 600

#!/usr/bin/env bash
# Installs the package on a stock Debian server under qemu, and runs userns-guest.sh there.
set -euo pipefail
. "$(dirname "$0")/common.sh"
debian_server userns-guest.sh postgresql,busybox-static
systemctl -q --root "$root" mask postgresql postgresql@
boot_server 1500

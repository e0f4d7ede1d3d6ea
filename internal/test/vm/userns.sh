#!/usr/bin/env bash
# Installs the package on a stock Debian server under qemu, and runs userns-guest.sh there.
set -euo pipefail
. "$(dirname "$0")/common.sh"
debian_server userns-guest.sh
shop_images
boot_server 2400

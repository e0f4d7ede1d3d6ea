#!/usr/bin/env bash
# Installs the package on a stock Debian server under qemu, with the distribution's kernel, systemd,
# cgroup v2 and AppArmor, and runs server-guest.sh there.
set -euo pipefail
. "$(dirname "$0")/common.sh"
debian_server server-guest.sh

echo "vm: building the shop's images"
./internal/test/vm/shop-images.sh "$files/images.tar"

cp internal/test/vm/{usage,memory}-guest.sh "$files/"
boot_server 1700
